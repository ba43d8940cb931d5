// The files in a device's `state_dir`. A card that fails one read may pass the next, so nothing here discards a file.

internal import Glibc
internal import PikoAuthentication
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor

/// Reads and replaces them.
struct DeviceFiles {
    enum StoredKey {
        case missing
        case intact(DeviceKey)
        case damaged(reason: String)
    }

    static let key = "device.key"
    static let grant = "device.grant"

    let folder: String

    private static let readsMax = 3

    func path(_ file: String) -> String { "\(folder)/\(file)" }

    func exists(_ file: String) -> Bool { FileStamp(of: path(file)) != nil }

    func read(_ file: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
        for _ in 1..<Self.readsMax {
            if let bytes = try? FileContents.readFile(path(file), bytesMax: bytesMax) { return bytes }
        }
        return try FileContents.readFile(path(file), bytesMax: bytesMax)
    }

    /// Throws if the file is out of this user's reach, which a new key would not cure.
    func readKey() throws(SystemError) -> StoredKey {
        do throws(SystemError) {
            let text = try read(Self.key, bytesMax: 4_096).filter { $0 > 0x20 }
            guard let key = DeviceProof.decode(text).flatMap(DeviceKey.init) else { return .damaged(reason: "the file holds no key") }
            return .intact(key)
        } catch {
            if error.isMissingFile { return .missing }
            guard [EFBIG, EIO, EISDIR, EINVAL].contains(error.code) else { throw error }
            return .damaged(reason: error.description)
        }
    }

    func readGrant() -> String? { (try? read(Self.grant, bytesMax: SecretFile.bytesMax)).flatMap(SecretFile.text) }

    /// A power cut leaves the old file or the new one. `keepsOld`: the old one stays as NAME.damaged.
    func write(_ text: String, to file: String, keepsOld: Bool) throws(SystemError) {
        if !FileContents.isDirectory(folder) { try FileContents.makePrivateDirectory(folder) }
        let target = ProgramEnvironment.realPath(path(file)) ?? path(file)
        try FileContents.replace(target, with: Array(text.utf8)) {
            // The disk has taken the new file by now.
            if keepsOld { FileContents.keepDamaged(target) }
            return true
        }
    }
}
