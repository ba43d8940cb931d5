// The note that an operator sees above an invite's command.

enum InviteNote {
    static func text(after news: String, for name: String) -> String {
        """
        \(news)
        On macOS and Windows, \(name) needs the Python client, and types "python3 piko.pyz" or "py piko.pyz" in place of "piko".
        piko.pyz is in the release folder. The server's package has it in /usr/share/piko.
        Send \(name) this command privately:
        """
    }
}
