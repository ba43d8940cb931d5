// The pages that a secret link's visitors see. They contain nothing from the request.

internal import PikoTransport

/// The agent's own answers.
enum LinkPage {
    static let refusal = page(403, "This site is private. Open its secret link, or ask its owner for a new one.")
    static let otherSite = page(403, "This site is private. Other sites can't send requests to it.")

    /// Turns the fragment into a cookie, and goes on to the service. It first restores a "#" that a mail filter has encoded.
    static let opening = page(
        200,
        """
        <noscript>This link needs JavaScript.</noscript><script>
        const say = (text) => { document.querySelector('p').textContent = text; };
        const offer = (key, seconds) => { document.cookie = `\(LinkCookie.offer)=${key}; Path=/; Secure; Max-Age=${seconds}`; };
        history.replaceState(null, '', location.href.replace(/(piko-link)%(25)*23/, '$1#'));
        (onhashchange = () => {
          offer(location.hash.match(/^#?([0-9a-f]*)/)[1], 60);
          if (!document.cookie.includes('\(LinkCookie.offer)=')) return say('This link needs HTTPS and cookies.');
          const failed = () => say('The site did not answer. Reload this page to try again.');
          fetch(location.origin + location.pathname, {method: 'POST'}).finally(() => offer('', 0)).then((response) => {
            if (response.ok) location.replace('./');
            else if (response.status === 403) say('This link has expired or is incomplete. Ask its owner for a new one.');
            else failed();
          }, failed);
        })();
        </script>
        """)

    private static func page(_ status: Int, _ content: String) -> OwnAnswer {
        let fields = "Content-Type: text/html; charset=utf-8\r\nCache-Control: no-store\r\nX-Frame-Options: DENY\r\n"
        let body = """
            <!doctype html><html lang="en"><title>Private site</title>
            <meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
            <p style="font: 1.2rem/1.5 system-ui; max-width: 30em; margin: 20vh auto; padding: 1em">\(content)</p>

            """
        return OwnAnswer(status: status, fields: Array(fields.utf8), body: Array(body.utf8))
    }
}
