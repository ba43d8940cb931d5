// Runs a shell in place of a helper, to check how results and failures are reported.

import PikoReactor
import PikoTestKit
import Testing

@testable import PikoSupervisor

@Suite struct HelperProcessTests {
    @Test(arguments: [
        ("printf 'K%s %s' $0 $1 >&3", "result: 5000 -"),
        ("printf K12345678 >&3", "result: 12345678"),
        ("printf K123456789 >&3", "failure: too large"),
        ("printf Erefused >&3", "failure: refused"),
        ("exit 1", "failure: the test process exited without output"),
    ])
    func reportsTheOutcome(_ script: String, _ expected: String) throws {
        let loop = try Loop(backend: .epoll)
        let job = HelperProcess.Job(name: "test", arguments: ["-c", script], timeout: .seconds(5), bytesMax: 8, tooLarge: "too large")
        var outcomes: [String] = []
        weak var helper: HelperProcess?
        do {
            let started = try HelperProcess(loop, ("/bin/sh", nil), job) { result in
                switch result {
                case .success(let bytes): outcomes.append("result: \(String(decoding: bytes, as: UTF8.self))")
                case .failure(let failure): outcomes.append("failure: \(failure)")
                }
            }
            helper = started
        }
        #expect(loop.turn { helper == nil })
        #expect(outcomes == [expected])
    }
}
