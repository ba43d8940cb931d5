// Items of a list that a file writes as small maps, and a flag as one text. Unlike a `SettingList`, such a list can be long and can stand
// inside another list's element.

/// A list's item that has several keys.
package protocol SettingItem: SettingValue {
    /// The keys of the map. They are decoded like any other key.
    static var schema: Schema<Self> { get }

    init()

    /// Adjusts or refuses the map before it is decoded.
    static func prepared(_ node: YAMLNode) throws(YAMLError) -> YAMLNode
    /// What is wrong with the keys taken together.
    var problem: String? { get }
    /// The item as a file has it.
    var node: YAMLNode { get }
}

/// Converts between an item's map and its text.
struct ItemForm: Sendable {
    typealias Reader = (_ map: YAMLNode) throws(ConfigError) -> String

    /// Makes the function that decodes the maps at `path` of a file.
    let reader: @Sendable (_ path: String, _ fileName: String) -> Reader
    let map: @Sendable (_ text: String) -> YAMLNode

    init<Item: SettingItem>(_ type: Item.Type) {
        reader = { path, fileName in
            let schema = Schema(Setting<Item>.group(path, \.self, Item.schema.settings))
            var decoder = ConfigDecoder(schema: schema, fileName: fileName, home: HomeFolder())
            return { (map: YAMLNode) throws(ConfigError) in
                var item = Item()
                let prepared = Result { () throws(YAMLError) in try Item.prepared(map) }.mapError {
                    ConfigError("\(fileName):\($0.position.line):\($0.position.column): \(path): \($0.message)")
                }
                try decoder.decodeItem(try prepared.get(), prefix: "\(path).", into: &item)
                if let problem = item.problem {
                    throw ConfigError("\(fileName):\(map.position.line):\(map.position.column): \(path): \(problem)")
                }
                return item.settingText
            }
        }
        map = { text in ((try? Item(settingText: text)) ?? Item()).node }
    }
}
