// Lets a server start although a crash or a failing disk has filled a key file with zeros.
//
// HMAC pads its key with zeros, so anyone could sign with such a key. A secret that nobody knows takes its place.

import PikoConfig

/// Reads the key files of gossip and of the ports.
enum ZeroedKeys {
    /// Returns an error for each key that it has replaced.
    static func readKeys<Failure: Error>(
        of config: inout ServerConfig, _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) -> [ToleratedError] {
        let settings = secretFiles(of: config)
        var errors: [ToleratedError] = []
        func readOrReplace(_ path: String, bytesMax: Int) throws(Failure) -> [UInt8] {
            let bytes = try read(path, bytesMax)
            guard let key = settings[path], SecretFile.text(bytes).map(SecretFile.isZeroed) == true else { return bytes }
            var mistake = ToleratedError(key, "\(key): \(path): \(SecretFile.zeroedText), and reload the server")
            mistake.closesPort = true
            if !errors.contains(mistake) { errors.append(mistake) }
            return Array(ServerConfig.secretOfNobody().utf8)
        }
        try config.cluster.gossip.readKeys(readOrReplace)
        if !errors.isEmpty { config.cluster.abortsIfJoinFails = false }
        try config.proxy.auth.readFiles("proxy.auth", readOrReplace)
        try config.upstream.auth.readFiles("upstream.auth", readOrReplace)
        try config.admin.auth.readFiles("admin.auth", readOrReplace)
        return errors
    }

    /// The setting that names each file.
    private static func secretFiles(of config: ServerConfig) -> [String: String] {
        var settings: [String: String] = [:]
        for file in config.cluster.gossip.secretKeyFiles { settings[file] = "cluster.gossip.secret_key_files" }
        for (port, auth) in [("proxy", config.proxy.auth), ("upstream", config.upstream.auth), ("admin", config.admin.auth)] {
            settings[auth.hmacSecretKeyFile] = "\(port).auth.hmac_secret_key_file"
            for file in auth.extraSecretFiles { settings[file] = "\(port).auth.extra_hmac_secret_key_files" }
        }
        return settings
    }
}
