// What an agent's or `forward`'s configuration says about the way to the server and the services, read and put to use: the files of
// TLS, for the server with an https URL and for each service with one, and the proxy.

package import PikoConfig
package import PikoCrypto
internal import PikoReactor

/// The settings of TLS towards the server and the services, and the proxy towards the server.
package struct AgentCredentials {
    /// For the servers with an https URL; nil: there is none.
    package var server: TLSContext?
    /// For each listener, in the configuration's order.
    package var services: [TLSContext?] = []
    /// For each server, in the configuration's order.
    package var routes: [ProxyRoute]

    package init(reading config: AgentConfig, environment: ProxyEnvironment) throws(ConfigError) {
        let servers = config.connect.servers
        routes = []
        for url in servers { routes.append(try ProxyRoute(config.connect.proxy, to: url, environment: environment)) }
        let logins = ProxyLogins()
        for index in routes.indices { routes[index].logins = logins }
        if servers.contains(where: \.isSecure) { server = try Self.context("connect.tls", config.connect.tls) }
        for (index, listener) in config.listeners.enumerated() {
            let (setting, tls) = ("listeners.\(index).tls", listener.tls)
            let service = listener.address.isSecure ? try Self.context(setting, tls, acceptsLegacy: tls.skipsVerification) : nil
            services.append(service)
        }
    }

    package init(reading config: ForwardConfig, environment: ProxyEnvironment) throws(ConfigError) {
        routes = [try ProxyRoute(config.connect.proxy, to: config.connect.url, environment: environment)]
        if config.connect.url.isSecure { server = try Self.context("connect.tls", config.connect.tls) }
    }

    /// A context that follows its files after a failed connection.
    private static func context(_ setting: String, _ tls: ClientTLS, acceptsLegacy: Bool = false) throws(ConfigError) -> TLSContext {
        let systemRoots = SystemAuthorities.paths + [ProgramEnvironment.variables["SSL_CERT_FILE"] ?? ""]
        let paths = [tls.certificate, tls.key] + (tls.rootAuthorities.isEmpty ? systemRoots : [tls.rootAuthorities])
        var known = paths.map(FileStamp.init(of:))
        let context = try read(setting, tls, acceptsLegacy: acceptsLegacy)
        context.reread = {
            let stamps = paths.map(FileStamp.init(of:))
            // Reading a pipe again would block.
            guard stamps != known, paths.allSatisfy(FileContents.isFileOrNothing) else { return nil }
            guard let renewed = try? read(setting, tls, acceptsLegacy: acceptsLegacy) else { return nil }
            known = stamps
            return renewed
        }
        return context
    }

    private static func read(_ setting: String, _ tls: ClientTLS, acceptsLegacy: Bool) throws(ConfigError) -> TLSContext {
        let files = TLSClientFiles(
            setting: setting, pair: tls.certificate.isEmpty ? nil : TLSFilePair(certificate: tls.certificate, key: tls.key),
            rootAuthorities: tls.rootAuthorities, trustsEveryone: tls.skipsVerification)
        do throws(TLSFileError) {
            let material = try files.read(FileContents.read)
            do throws(TLSError) {
                let context = try material.context()
                context.configuredName = tls.serverName
                if acceptsLegacy { context.acceptLegacyServers() }
                return context
            } catch {
                throw TLSFileError(description: "\(setting): \(error.description)")
            }
        } catch {
            throw ConfigError(error.description)
        }
    }
}
