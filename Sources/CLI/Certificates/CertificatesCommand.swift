// `piko server certificates`, and the lines about automatic certificates in `piko server diagnose`.

internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry

enum CertificatesCommand {
    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let isJSON: Bool
        do throws(ConfigError) {
            isJSON = try invocation.diagnosisOutput() == "json"
        } catch {
            throw CommandFailure(error.description)
        }
        let config = try ControlCommand.target(of: invocation)
        var members = [JSONMember("retry", .bool(invocation.retriesOrders)), JSONMember("new_account", .bool(invocation.wantsNewAccount))]
        if let flag = invocation.flags.last(where: { $0.name == CertificateCommands.renew.name }) {
            members.append(JSONMember("renew", .string(flag.value)))
        }
        let answer = try ControlCommand.answer("certificates", config, members)
        if isJSON { return answer.documentText + "\n" }
        guard answer["enabled"] == .bool(true) else { return "automatic certificates are off; acme.accept_terms turns them on\n" }
        let rows = answer["certificates"]?.array ?? []
        if rows.isEmpty { return "no names need a certificate; set proxy.public_url or acme.names\n" }
        let table = rows.map { row in
            JSONValue.object(["name", "state", "days_left", "next_attempt", "last_error"].map { JSONMember($0, row[$0] ?? .null) })
        }
        let hidden = answer.number("total") - Int64(rows.count)
        let listing = Listing(["name", "state", "days_left", "next_attempt"], remark: "last_error")
        let fitted = invocation.listingColumns(terminal: ControllingTerminal.outputColumns).map { listing.text(.array(table), columns: $0) }
        return (fitted ?? StatusTable.write(.array(table), keys: "name")) + (hidden > 0 ? "and \(hidden) more\n" : "")
    }

    /// `asksAnyServer`: the running server may have other settings than these.
    static func diagnose(_ config: ServerConfig, asksAnyServer: Bool, into report: inout Diagnosis) {
        guard config.acme.isEnabled || asksAnyServer else { return }
        if !config.acme.dnsHook.isEmpty, (try? FileContents.checkExecutable(config.acme.dnsHook)) == nil {
            report.add("acme.dns.hook", .fail, "\(config.acme.dnsHook) can't be executed", hint: "correct the path, or run chmod +x")
        }
        guard let answer = try? ControlCommand.answer("certificates", config, within: .seconds(2)) else {
            guard config.acme.isEnabled else { return }
            return report.add("certificates", .note, "no server runs; it will order them from \(config.acme.directory)")
        }
        // The server lists the worst first.
        let rows = answer["certificates"]?.array ?? []
        for row in rows.prefix(10) {
            let (state, error) = (row.text("state"), row.text("last_error"))
            let verdict: Diagnosis.Verdict = state == "failed" ? .fail : !error.isEmpty ? .warn : state == "ordering" ? .note : .ok
            let days = row["days_left"]?.integer.map { ", \($0) days left" } ?? ""
            let next = row["next_attempt"]?.string.map { ", next attempt at \($0)" } ?? ""
            report.add("certificate", verdict, "\(row.text("name")): \(state)\(days)\(next)", hint: error)
        }
        if rows.count > 10 { report.add("certificates", .note, "piko server certificates lists all \(answer.number("total"))") }
    }
}
