// A Hummingbird server on the endpoint "web". It binds to a Unix socket, so it opens no port.
import Foundation
import Hummingbird
import Piko

let piko: PikoClient = PikoClient(url: CommandLine.arguments.dropFirst().first ?? "http://localhost:8001")
let path: String = FileManager.default.temporaryDirectory.appending(path: "web-\(UUID()).sock").path

let router: Router<BasicRequestContext> = Router()
router.get("/") { _, _ in "Hello from Hummingbird\n" }

let app: some ApplicationProtocol = Application(router: router, configuration: .init(address: .unixDomainSocket(path: path)))
try await withThrowingTaskGroup { group in
    group.addTask { try await app.runService() }
    group.addTask { try await piko.forward("web", to: .unixSocket(path)) }
    try await group.next()
    group.cancelAll()
}
