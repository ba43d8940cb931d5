"""The API makes no change if the query asks for a dry run."""
# ruff: noqa: F811

from support.api import admin_of
from support.domain import new_site  # noqa: F401


def test_a_dry_run_in_the_query_changes_nothing(new_site):
    api = admin_of(new_site())
    api("PUT", "tenants/acme?dry_run=false", {})
    for query in "dry_run=true", "dry_run", "a=b&dry-run=1", "dryRun=All", "dry%5Frun=True":
        assert "append /dry-run" in api("PUT", f"tenants/beta?{query}", {}, status=400)["error"]
    api("PUT", "tenants/dry-run?dry_run=true", {}, status=400)
    assert "no dry run" in api("DELETE", "tenants/acme?dry_run=true", status=400)["error"]
    assert "report" in api("PUT", "tenants/beta/dry-run?dry_run=true", {})

    for path, methods in api("GET", "openapi.json")["paths"].items():
        route = path.removeprefix("/api/v1").lstrip("/").replace("{name}", "acme")
        for method in {"put", "post", "patch", "delete"} & methods.keys():
            if not route.endswith("/dry-run"):
                assert "nothing has changed" in api(method.upper(), f"{route}?dry_run=true", {}, status=400)["error"]
    assert api.names("tenants") == ["acme"]


def test_a_dry_run_for_a_new_user_answers_with_every_required_field(new_site):
    api = admin_of(new_site())
    document = api("GET", "openapi.json")
    for step in "ensure", "define":
        answers = document["paths"][f"/users/{{name}}/{step}/dry-run"]["post"]["responses"]
        schema = answers["200"]["content"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
        required = set(document["components"]["schemas"][schema]["required"])
        assert required - api("POST", f"users/ada/{step}/dry-run", {}).keys() == set()
