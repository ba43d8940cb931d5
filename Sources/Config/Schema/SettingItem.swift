// Items of a list that a file writes as small maps, and a flag as one text. Unlike a `SettingList`, such a list can be long and can stand
// inside another list's element.

/// A list's item that has several keys.
protocol SettingItem: SettingValue {
    /// The keys of the map. They are decoded like any other key.
    static var schema: Schema<Self> { get }

    init()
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
                try decoder.decodeItem(map, prefix: "\(path).", into: &item)
                return item.settingText
            }
        }
        map = { text in
            let (item, start) = ((try? Item(settingText: text)) ?? Item(), TextPosition(line: 1, column: 1))
            let entries = Item.schema.settings.filter { $0.texts(item) != $0.texts(Item()) }.map { setting in
                let value = YAMLNode(.scalar(text: setting.texts(item)[0], isQuoted: setting.form != .truth), at: start)
                return YAMLEntry(key: setting.path, at: start, value: value)
            }
            return YAMLNode(.map(entries), at: start)
        }
    }
}
