// Certificates as a feature of the node: automatic ones, and the expiry of those in files.

package import PikoControl
import PikoDocuments
package import PikoFeatureSeam
import PikoJSON
package import PikoMemory
import PikoReactor
package import PikoRecords
package import PikoTelemetry

/// Passes the node's events to the keeper, and reports on all certificates.
package final class CertificateFeature: NodeFeature, OperationSource {
    private let keeper: CertificateKeeper
    private let records: CertificateRecords
    private let parts: any FeatureParts
    private let region: CounterRegion
    private var files: [CertificateFile] = []
    private var knownDates: [CertificateDates?] = []

    /// `region` has the counters of all processes.
    package init(_ parts: any FeatureParts, claims: any FeatureClaims, counters: Counters, region: CounterRegion) {
        records = CertificateRecords(parts)
        keeper = CertificateKeeper(parts, claims: claims, records: records, counters: counters)
        self.parts = parts
        self.region = region
    }

    package func start() { keeper.start() }
    package func stop() { keeper.stop() }
    package func configurationChanged() { keeper.configurationChanged() }
    package func recordsChanged(_ keys: [RecordKey]) { records.storeChanged(keys) }
    package func workerJoined(_ process: WorkerProcess) { keeper.fill(process) }

    package func resend(_ part: MissedPart, to process: WorkerProcess) {
        if part == .automaticCertificates { keeper.fill(process) }
    }

    package func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        keeper.registered(endpoint, tunnel: tunnel, at: process)
    }

    // MARK: Operators

    package var operations: [Operation] {
        [
            Operation(command: "certificates", audit: "certificates.renew", run: answer),
            Operation(status: .certificates) { [unowned self] in CertificateReport(keeper).json },
        ]
    }

    private func answer(_ call: Call<CertificatesRequest, JSONValue>) throws {
        try replaceKeys(call.input) { [keeper] failure in
            if let failure { return call.refuse(Refusal(.conflict, "\(failure); check acme.storage, and try again")) }
            if call.input.isChange { keeper.retry() }
            call.reply(CertificateReport(keeper).json, audit: call.input.isChange ? AuditEntry(values: call.input.json) : nil)
        }
    }

    /// Carries out `--renew` and `--new-account`.
    private func replaceKeys(_ request: CertificatesRequest, then done: @escaping (SystemError?) -> Void) throws(Refusal) {
        let name = request.renewedName?.lowercased()
        let wantsAccount = request.wantsAccount == true
        guard name != nil || wantsAccount else { return done(nil) }
        guard let issuer = keeper.issuer else {
            throw Refusal(.conflict, "automatic certificates are off; acme.accept_terms turns them on")
        }
        if keeper.solver.queue.isStalled { throw Refusal(.conflict, "acme.storage does not respond; check the mount") }
        if let name, keeper.cache?.schedule[name].life == nil {
            throw Refusal(.conflict, "--renew: that name has no certificate; see piko server certificates")
        }
        let afterRenewal = { (failure: SystemError?) in
            if failure == nil, wantsAccount { issuer.replaceAccount(then: done) } else { done(failure) }
        }
        keeper.solver.queue.whenIdle {
            if let name { issuer.renew(name, then: afterRenewal) } else { afterRenewal(nil) }
        }
    }

    private var fileDates: [CertificateDates] {
        let used = CertificateFile.all(parts.credentials, config: parts.config)
        knownDates = used.enumerated().map { index, file in
            index < files.count && files[index] == file ? knownDates[index] : file.dates
        }
        files = used
        return knownDates.compactMap(\.self)
    }

    package var problems: [Problem] {
        let now = StateFolder.now
        // Several ports often share one file.
        var seen: Set<String> = []
        var problems = fileDates.compactMap { dates in dates.problem(at: Int64(now)).flatMap { seen.insert(dates.file).inserted ? $0 : nil }
        }
        problems += CertificateReport(keeper, isBrief: true).problems
        if let loss = keeper.cache?.loss, loss.since + UInt64(Problem.lossMemory.components.seconds) > now { problems.append(loss) }
        return problems
    }

    package func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_tls_certificate_expiry_seconds", .gauge, "When a setting's first certificate expires, in seconds since 1970.")
        let report = CertificateReport(keeper)
        let ends = fileDates.map { ($0.setting, $0.notAfter) } + (report.firstEnd.map { [("acme", $0)] } ?? [])
        for (setting, end) in Dictionary(ends, uniquingKeysWith: min).sorted(by: <) {
            metrics.value(UInt64(clamping: end), [("setting", setting)])
        }
        report.render(into: &metrics)
        CertificateCounter.render(region.read(), into: &metrics)
    }

    // MARK: Upgrades

    /// New orders wait in the storage.
    package func pause(_ scope: PauseScope) { keeper.isPaused = scope != .nothing }

    /// A CA validates a challenge only once.
    package var unfinishedWork: UnfinishedWork? {
        guard keeper.hasOwnChallenge || keeper.servesChallengeOverDNS else { return nil }
        let refusal = "a certificate order still waits for its validation; see piko server certificates, and upgrade when it has ended"
        return .slow(refusal: keeper.hasOperatorsChallenge ? refusal : nil)
    }
}
