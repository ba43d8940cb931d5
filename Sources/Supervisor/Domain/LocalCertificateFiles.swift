// Creates the certificate of a server whose domain ends in `.localhost`.

import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings

extension LocalCertificate {
    /// Logins hold a copy of the certificate, so it stays as long as it works.
    func create(for domain: String, in folder: String) throws(ConfigError) {
        guard FileAccess.isMissing(file) || FileAccess.isMissing(keyFile) || hasExpired else { return }
        guard let key = ACMECrypto.newKey(), let certificate = ACMECrypto.selfSignedCertificate(for: domain, key: key) else {
            throw ConfigError("server.domain: cannot make a certificate for \(domain); set proxy.tls.cert and proxy.tls.key")
        }
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            try FileAccess.asOwner(of: folder) { () throws(SystemError) in
                // A crash must not leave the old certificate beside the new key.
                FileContents.remove(file)
                try FileContents.replace(keyFile, with: key)
                try FileContents.replace(file, with: certificate)
                try FileAccess.share(file, mode: 0o644)
            }
        } catch {
            throw ConfigError("server.state_dir: cannot save a certificate: \(error); name a writable folder with --server.state-dir")
        }
    }

    private var hasExpired: Bool {
        let bytes = (try? FileContents.readFile(file, bytesMax: 65_536)) ?? []
        return CertificateFacts.read(bytes).contains { $0.notAfter < StateFolder.now }
    }
}
