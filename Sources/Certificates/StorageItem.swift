// The things that are stored for one CA. Pure.

import PikoServerSettings

/// One file in a CA's folder. Its record has the same path and contents.
enum StorageItem: Hashable {
    case certificate(String)
    case state(String)
    case account

    /// Accepts only the paths of valid names, so a record can't name any other file.
    init?(path: String) {
        let stem = String(path.drop { $0 != "/" }.dropFirst().dropLast(path.hasSuffix(".pem") ? 4 : 5))
        let name = ACMEConfig.certificateName(stem.hasPrefix("_") ? "*" + stem.dropFirst() : stem)
        let candidates: [StorageItem] = name.map { [.certificate($0), .state($0)] } ?? [.account]
        guard let item = candidates.first(where: { $0.path == path }) else { return nil }
        self = item
    }

    static func fileName(_ name: String) -> String { name.hasPrefix("*") ? "_" + name.dropFirst() : name }

    var path: String {
        switch self {
        case .certificate(let name): "certificates/\(Self.fileName(name)).pem"
        case .state(let name): "state/\(Self.fileName(name)).json"
        case .account: "account.json"
        }
    }

    var name: String? {
        switch self {
        case .certificate(let name), .state(let name): name
        case .account: nil
        }
    }
}
