// Whether a secret is long and random enough to sign tokens with.

import PikoConfig

/// Judges secrets.
public enum SecretStrength {
    public static let bytesMin = SecretFile.keyBytesMin
    /// 32 random characters have about 20 different ones, and hardly ever fewer than this.
    private static let differentMin = 8

    /// What is wrong with the secret; nil: nothing.
    public static func problem(of secret: String) -> String? {
        if secret.utf8.count < bytesMin { return "has \(secret.utf8.count) bytes; a secret needs at least \(bytesMin) random ones" }
        if Set(secret.utf8).count < differentMin { return "repeats the same few characters; a secret must be random" }
        return nil
    }

    /// How to make a good one.
    public static let hint = "make one with: piko token key"
}

extension ServerConfig {
    /// One warning for each secret that can be guessed.
    var weakSecrets: [ConfigWarning] {
        let ports = [("proxy.auth", proxy.auth), ("upstream.auth", upstream.auth), ("admin.auth", admin.auth)]
        let tenants = upstream.tenants.enumerated().flatMap { index, tenant in
            [("upstream.tenants.\(index).auth", tenant.auth), ("upstream.tenants.\(index).proxy_auth", tenant.proxyAuth)]
        }
        return (ports + tenants).flatMap { path, auth in
            auth.keys(path).filter { $0.kind == .secret }.compactMap { key in
                SecretStrength.problem(of: key.text).map { ConfigWarning(key: key.source, message: "\($0); \(SecretStrength.hint)") }
            }
        }
    }
}
