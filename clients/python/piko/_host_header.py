"""`--host-header`: gives a service the host that it expects, and visitors the public one. Pure."""

from __future__ import annotations

import re

from ._http import Head

REDIRECTS = (301, 302, 303, 307, 308)


def _own_origin(request: Head) -> re.Pattern[str]:
    # A page without TLS must not pass for the site with TLS.
    scheme = "https" if request.get("X-Forwarded-Proto").lower().startswith("https") else "https?"
    return re.compile(f"{scheme}://{re.escape(request.get('Host'))}(?=[/?#]|$)", re.IGNORECASE)


class HostAdvice:
    """Notices a service that seems to refuse its public name. It follows HostAdvice.swift."""

    _has_served = False
    _has_accepted_origin = False
    _has_advised = False

    def is_due(self, request: Head, status: int) -> bool:
        """True at most once."""
        if self._has_advised:
            return False
        if status == 421:
            self._has_advised = True
            return True
        if self._has_accepted_origin:
            return False
        is_get = request.line.startswith("GET ")
        origin = request.get("Origin")
        is_same_origin = bool(origin and _own_origin(request).fullmatch(origin))
        if status < 300:
            self._has_served = True
            self._has_accepted_origin = is_same_origin and (status == 101 or not is_get)
            return False
        is_refusal = status == 403 or (status == 400 and is_get)
        self._has_advised = (status == 403 and is_same_origin) or (is_refusal and not self._has_served)
        return self._has_advised


def rewrite_origin(request: Head, service_host: str) -> None:
    """Services compare Origin, Referer and WebDAV's Destination with Host. Other sites' values stay, so that CSRF checks still work."""
    own = _own_origin(request)
    if own.fullmatch(request.get("Origin")):
        request.replace("Origin", f"http://{service_host}")
        # Next.js and Rails build the expected origin from these.
        request.replace("X-Forwarded-Host", service_host)
        request.replace("X-Forwarded-Proto", "http")
        request.remove("Forwarded")
    for name in "Referer", "Destination":
        if match := own.match(request.get(name)):
            request.replace(name, f"http://{service_host}{match.string[match.end():]}")


def _url_pattern(host: str) -> str:
    """Matches a URL up to its path, if it names that host and port."""
    name, port = re.findall(r"^(.*?)(?::([0-9]+))?$", host)[0]
    own_port = f":0*{port}" if port and int(port) != 80 else "(?::0*80)?"
    return rf"(?:https?:)?//{re.escape(name)}{own_port}(?=[/?#'\"]|$)"


def restore_redirects(response: Head, service_host: str, public_host: str) -> None:
    """Keeps redirects at the public address."""
    url = _url_pattern(service_host)
    before_url = {"location": "", "refresh": r"[0-9.;, \t]*(?:url[= \t]*)?['\"]?"}
    fields = list(response.fields)
    for index, (key, value) in enumerate(fields):
        if key.lower() in before_url and (found := re.match(f"({before_url[key.lower()]}){url}", value, re.IGNORECASE)):
            # Without a scheme, the visitor keeps its own.
            fields[index] = (key, f"{found[1]}//{public_host}{value[found.end():]}")
    response.set_fields(fields)


def restore_cookies(response: Head, service_host: str) -> None:
    """Keeps cookies at the public address. Without a Domain, a cookie belongs to the visitor's host."""
    domain = re.compile(rf";\s*domain=\.?{re.escape(_name(service_host))}\s*(?=;|$)", re.IGNORECASE)
    response.set_fields((key, domain.sub("", value) if key.lower() == "set-cookie" else value) for key, value in response.fields)


def covers(service_host: str, public_host: str) -> bool:
    """Whether a cookie for the service's host is valid at the public host too."""
    return f".{_name(public_host)}".lower().endswith(f".{_name(service_host)}".lower())


def loop_hint(request: Head, response: Head, location: str, asked_host: str) -> str | None:
    """The remedy if restoring `location` has made the response lead back to its own request. It follows HostRestoration.swift."""
    method, target, _ = request.line.split(" ")
    restored = response.get("Location")
    may_change = response.get("Set-Cookie") or response.get("Retry-After")
    if method != "GET" or response.status not in REDIRECTS or may_change or restored == location:
        return None
    rest = restored.partition("#")[0][len(f"//{request.get('Host')}"):]
    if (rest if rest.startswith("/") else f"/{rest}") != target:
        return None
    if location.lower().startswith("https:"):
        return "the service redirects to HTTPS; give its https:// address to the Linux agent"
    # A service that names the very URL that it was asked for does so without Piko too.
    if re.match(_url_pattern(asked_host), location, re.IGNORECASE):
        return None
    return "the service redirects to its own address; add --host-header rewrite, with a guard such as --basic-auth"


def _name(host: str) -> str:
    return re.sub(r":[0-9]+$", "", host)
