// What a setting's row says about its life in a server.

/// Decides what travels to other nodes and into backups, and what a reload can change.
package struct SettingTraits: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The value names a file whose contents are part of the settings.
    package static let file = Self(rawValue: 1)
    /// It names two such files, with a colon between them.
    package static let filePair = Self(rawValue: 2)
    /// It names something that stays on its machine: a folder, a socket, a program or a file that keeps changing.
    package static let localPath = Self(rawValue: 4)
    /// Each node has its own value, even if the section is shared.
    package static let perNode = Self(rawValue: 8)
    package static let needsRestart = Self(rawValue: 16)
    /// A secret that admits whoever knows it. An empty value would not reject everyone, so a `Placeholder` becomes a random one.
    package static let admitsHolder = Self(rawValue: 32)
    /// Such a secret that people type. Unlike a key, it signs nothing and no other node has it.
    package static let password = Self(rawValue: 64).union(.admitsHolder)

    /// Whether the whole value is one path.
    package var isPath: Bool { contains(.file) || contains(.localPath) }
    package var staysOnNode: Bool { contains(.perNode) || contains(.localPath) }
}
