// The look that all of Piko's pages for visitors share.

/// Builds such pages.
public enum OwnPage {
    /// Lets a page use its own style and nothing else.
    public static let securityPolicy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:"

    /// A page up to its heading. `title` is HTML, and `style` holds further CSS rules.
    public static func start(title: String, style: String) -> String {
        """
        <!doctype html>
        <html lang="en">
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width, initial-scale=1">
        <link rel="icon" href="data:,">
        <title>\(title)</title>
        <style>
        :root { color-scheme: light dark }
        body { font: 1.05rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 18vh auto 0; padding: 0 1.5rem }
        h1 { font-size: 1.75rem; line-height: 1.2; margin: 0 }
        footer { margin-top: 2rem; padding-top: 1rem; border-top: 1px solid #8885; font-size: .85rem; opacity: .75 }
        \(style)
        </style>
        <h1>\(title)</h1>
        """
    }
}
