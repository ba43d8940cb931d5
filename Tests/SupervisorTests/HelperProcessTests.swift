// Runs a shell in place of a helper, to check how results and failures are reported.

import PikoHelperJobs
import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoReactor
@testable import PikoSupervisor

private struct ShellJob: HelperJob {
    static let word = "-c"
    static let bytesMax = 8
    let arguments: [String]
    let environment = ["SECRET": "a b"]
}

@Suite struct HelperProcessTests {
    @Test(arguments: [
        ("printf 'K%s %s' $0 $1 >&3", "result: 5000 -"),
        ("printf K12345678 >&3", "result: 12345678"),
        ("printf K123456789 >&3", "failure: larger than 8 bytes"),
        ("printf 'K1\n\n2\n' >&3", "result: 1\n\n2\n"),
        ("yes K >&3 2>&-", "failure: larger than 8 bytes"),
        ("printf \"K$SECRET\" >&3", "result: a b"),
        ("printf Erefused >&3", "failure: refused"),
        ("exit 1", "failure: the helper process exited without output"),
    ])
    func reportsTheOutcome(_ script: String, _ expected: String) throws {
        let loop = try Loop(backend: .epoll)
        var outcomes: [String] = []
        weak var helper: HelperCall?
        do {
            let started = try HelperCall(loop, ("/bin/sh", nil), ShellJob(arguments: [script]), timeout: .seconds(5)) { result in
                switch result {
                case .success(let bytes): outcomes.append("result: \(String(decoding: bytes, as: UTF8.self))")
                case .failure(let failure): outcomes.append("failure: \(failure)")
                }
            }
            helper = started
        }
        // A child that nobody reaps would make later exit tests wait forever.
        #expect(loop.turn { helper == nil && loop.children.isEmpty })
        #expect(outcomes == [expected])
    }
}
