// The format of backups.

import Foundation
import PikoConfig
import PikoCrypto
import PikoNodeState
import PikoReactor
import Testing

@testable import PikoCLI

@Suite struct BackupTests {
    private let corpus = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appending(path: "../Corpus/backup")
    private let sample = BackupArchive(
        time: 1_800_000_000, node: "n1", cluster: "abcd", domain: "a.test",
        files: ["ssh/last-port": Array("61000\n".utf8), "state/a./b": [], "state/node.yaml": Array("{}\n".utf8)])

    @Test func version1StaysReadable() throws {
        #expect(try BackupArchive(reading: [UInt8](Data(contentsOf: corpus.appending(path: "version-1")))) == sample)
    }

    @Test func everyCutAndEveryChangedByteIsRefused() {
        for index in sample.bytes.indices {
            var changed = sample.bytes
            changed[index] ^= 1
            #expect(throws: BackupArchive.Failure.damaged) { try BackupArchive(reading: Array(changed[..<index])) }
            #expect(throws: BackupArchive.Failure.self) { try BackupArchive(reading: changed) }
        }
        let later = Array("piko backup 2\n".utf8)
        #expect(throws: BackupArchive.Failure.newer) { try BackupArchive(reading: later + SHA256.hash(later)) }
    }

    @Test func pathsStayInTheirFolder() {
        for path in ["", "/a", "state//a", "state/../a", "state/../\u{301}a", "state/a\0", "state/"] {
            #expect(throws: BackupArchive.Failure.damaged) { try BackupArchive(reading: BackupArchive(files: [path: []]).bytes) }
        }
    }

    @Test func corpusAndItsMutations() throws {
        for file in try FileManager.default.contentsOfDirectory(at: corpus, includingPropertiesForKeys: nil) {
            let bytes = try [UInt8](Data(contentsOf: file))
            for index in bytes.indices {
                for byte in [bytes[index], 0, 1, 0x2E, 0x2F, 0xFF] {
                    var changed = bytes
                    changed[index] = byte
                    #expect(BackupFuzz.failure(of: changed) == nil, "\(file) \(index) \(byte)")
                }
            }
        }
    }

    @Test func noPortOpensWiderOnAnotherMachine() throws {
        let saved = SettingValues([
            "cluster.gossip.bind_addr": ["10.0.0.1:9003"], "proxy.bind_addr": ["10.0.0.1:443"], "admin.bind_addr": ["10.9.0.1:8002"],
            "proxy.advertise_addr": ["10.0.0.1"], "proxy.ports.0.bind_addr": ["10.9.0.1:50-60"],
        ])
        let machine = [try #require(SocketAddress(text: "10.0.0.2:1"))]
        func restored(_ address: String, _ flags: Set<String>) throws -> SettingValues {
            try RestoredSettings(saved, shared: SettingValues(), nodeID: "new", address: address, overridden: flags, machine: machine)
                .values
        }
        #expect(throws: ConfigError.self) { try restored("", ["admin.bind_addr"]) }
        #expect(throws: ConfigError.self) { try restored("10.0.0.2", []) }
        let values = try restored("10.0.0.2", ["admin.bind_addr"])
        let keys = ["cluster.gossip.bind_addr", "proxy.bind_addr", "proxy.advertise_addr", "proxy.ports.0.bind_addr"]
        #expect(keys.map { values[$0] } == ["10.0.0.2:9003", "10.0.0.2:443", "", "127.0.0.1:50-60"])
    }

    @Test func onlyTheKeyFilesOfATenantAreRewritten() {
        let text = "auth: {extra_hmac_secret_key_files: [a, $B]}\nproxy_auth.jwks: {endpoint: 'file:///c'}\nendpoints: [{x_file: d}]\n"
        var paths: [String] = []
        let folded = Array("public_url:\n  'https://a.example.com'\n...\n".utf8)
        #expect(TenantPaths.rewrite(folded) { $0 } == folded)
        let once = TenantPaths.rewrite(Array(text.utf8), environment: ["B": "b"]) { "/new" + $0 }
        _ = TenantPaths.rewrite(once) {
            paths.append($0)
            return $0
        }
        #expect(paths == ["/newa", "/newb", "/new/c"])
    }
}
