// Completes the command line of `piko http`, `piko agent http` and their relatives: a folder becomes an address, and a missing name is
// generated.

internal import PikoAuthentication
internal import PikoConfig
internal import PikoReactor
internal import PikoTunnels

/// What an agent starts with.
struct AgentLaunch {
    private(set) var invocation: Invocation
    /// Nil unless a folder is shared.
    private(set) var folder: FolderServer?

    init(_ given: Invocation, environment: [String: String]) throws(ProgramError) {
        invocation = given
        guard var service = given.arguments.last else { return }
        if given.command == .agentHTTP, FolderServer.isMeant(by: service, isShort: given.isShort) {
            let server = try FolderServer(service, isApplication: given.isSinglePage, environment: environment)
            (folder, service) = (server, server.files.path)
            invocation.arguments[given.arguments.count - 1] = server.address
        }
        if given.isSinglePage, folder == nil || folder?.files.fileName != nil {
            throw ProgramError("--spa needs a folder with an index.html, such as ./dist; \(service) is not a folder")
        }
        guard given.arguments.count == 1 else { return }
        let name = GeneratedName.name(seed: try GeneratedName.seed(environment: environment), service: service, sharedBy: given)
        invocation.arguments.insert(name, at: 0)
        invocation.arguments[0] = try GeneratedName.name(name, within: permittedEndpoints(environment))
    }

    /// What the configured token permits; nil if it is unknown. The start reports any error. Pipes are left for it to read.
    private func permittedEndpoints(_ environment: [String: String]) -> EndpointPermission? {
        guard let config = try? AgentConfig(invocation, environment: environment, read: FileContents.readFile),
            FileContents.isFileOrNothing(config.connect.token.file), let token = try? config.connect.token.read()
        else { return nil }
        let bytes = Array(token.utf8)
        return (try? TokenClaims.unproven(of: bytes.span))?.endpoints
    }
}
