// A row that names a file without saying so would be missing from backups and at other nodes.

import PikoConfig
import PikoServerSettings
import Testing

@Suite struct SettingTraitsTests {
    @Test func everyPathInTheHelpHasItsTrait() {
        let schema = ServerConfig.schema
        for setting in schema.settings + schema.lists.flatMap({ $0.settings(0) }) {
            let looksLikePath = ["FILE", "FOLDER", "PATH"].contains(setting.placeholder)
            #expect(setting.traits.isPath == looksLikePath, "\(setting.path)")
            #expect(setting.traits.contains(.filePair) == (setting.placeholder == "CERT:KEY"), "\(setting.path)")
        }
    }
}
