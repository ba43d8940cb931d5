// The list of causes: words that stay, and what clients are told.

import PikoBase
import Testing

@Suite struct FailureCauseTests {
    @Test func everyWordIsUniqueAndFound() {
        let names = FailureCause.allCases.map { "\($0.name)" }
        #expect(Set(names).count == names.count && names.allSatisfy { $0.allSatisfy { $0 == "_" || ("a"..."z").contains($0) } })
        for cause in FailureCause.allCases { #expect(FailureCause(name: "\(cause.name)") == cause) }
        #expect(FailureCause(name: "nothing") == nil)
        #expect(FailureCause.allCases.count <= FailureCause.countMax)
    }

    @Test func aResetCarriesEveryCauseButTheAgentsOwn() {
        for cause in FailureCause.allCases {
            #expect(FailureCause(resetCode: cause.resetCode) == (cause == .tunnelLost ? nil : cause), "\(cause.name)")
        }
        #expect(FailureCause.noAgent.resetCode == 1 && FailureCause.draining.resetCode == 31)
    }

    @Test(arguments: [0, -14, 52, 99, 255, 256, 257, Int(UInt32.max)])
    func anUnknownResetCodeIsNoCause(code: Int) { #expect(FailureCause(resetCode: code) == nil) }

    @Test func clientsLearnNothingAboutTokensOrTenants() {
        let hidden = FailureCause.allCases.filter { !$0.isPublic }.map { "\($0.name)" }
        #expect(hidden.count == 11 && hidden.allSatisfy { $0.hasPrefix("token_") || $0 == "unknown_tenant" })
    }

    @Test func servicesCanOnlyBlameThemselves() {
        #expect(
            FailureCause.allCases.filter(\.isOfService) == [
                .serviceUnhealthy, .serviceUnreachable, .serviceTimeout, .serviceDisconnected, .serviceError, .invalidResponse, .notHTTP,
            ])
        #expect(FailureCause.allCases.filter(\.isOfService).allSatisfy(\.isOfEndpoint) && !FailureCause.clientLeft.isOfEndpoint)
    }
}
