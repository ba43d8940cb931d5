// When two users have had one name, its limits and its owner's mark stay with the user that holds it.

import PikoAuthentication
import PikoBase
import Testing

@testable import PikoWorker

@Suite struct UserDirectoryTests {
    private static let namesake: UserAccess = {
        var user = UserAccess(id: 2, name: "ada")
        user.accountState = .blocked
        return user
    }()

    @Test(arguments: [UserUpdate.user(namesake), .gone(namesake.id)])
    func aBlockedNamesakeTakesNothingFromTheHolder(update: UserUpdate) {
        let directory = UserDirectory(HostPlaces(), subjectKey: [])
        let endpoint = RouteTable(worker: 1).endpoint(named: "ada-web")
        var holder = UserAccess(id: 1, name: "ada")
        for limit in VisitorLimit.allCases { holder.limits[limit] = 5 }
        for step in [.user(holder), .user(Self.namesake), update] { _ = directory.apply(step) }
        #expect(directory.mark(of: endpoint) == OwnerTag(user: holder.id))
        #expect(directory.quotas(of: endpoint) != nil)

        _ = directory.apply(.gone(holder.id))
        #expect(directory.mark(of: endpoint) == nil)
        #expect(directory.quotas(of: endpoint) == nil)
    }
}
