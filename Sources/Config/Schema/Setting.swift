// One key of a configuration, written down once: its path, its place in the value, its help and its rule. Flags, YAML
// keys, defaults, help, the text form and the documentation all come from this.
//
// A group of keys that several places share (an access log, header lists) is a table of its own that is lifted to each
// place with a path in front.
//
// The initialisers are never specialised: the compiler would otherwise make about 2,000 copies of them and their closures.

/// A property of a configuration that can be read and set.
package typealias Property<Root, Value> = any WritableKeyPath<Root, Value> & Sendable

/// What form a key's value has in a file and in help.
public enum SettingForm: Sendable, Equatable {
    /// One scalar.
    case scalar(mayBeQuoted: Bool)
    /// True or false; its flag needs no value.
    case truth
    /// A list of texts; its flag may be repeated or hold commas.
    case list
}

/// A key of `Root`, whose path uses "." between levels and "_" within a word, as YAML has it.
public struct Setting<Root>: Sendable {
    /// The path in YAML: "proxy.http.read_timeout".
    public let path: String
    /// The flag's name without dashes: "proxy.http.read-timeout".
    public let flag: String
    public let form: SettingForm
    /// What help calls the value.
    public let placeholder: String
    /// What the key does, in whole sentences.
    public let help: String
    /// Whether a list's element must have the key.
    public let isRequired: Bool
    package private(set) var traits: SettingTraits = []
    /// Whether a file that has the key must give it a value.
    package var refusesNull = false
    /// Whether the value is for nobody's eyes: it is never printed.
    public let isSecret: Bool
    /// Whether the key decides who may do something, so that nothing in its place would open what it guards.
    let isGuard: Bool
    /// Whether each value forbids something. An empty flag is then a mistake even beside others, and doesn't replace the file's value.
    private(set) var isRestriction = false
    /// Shows a refused value that may have a secret in it.
    package var showsValue: (@Sendable (String) -> String)?
    /// Whether "" in a file leaves the default: the value is one of a few words.
    let isWord: Bool
    /// Whether the flag's name was chosen, not derived, and so gets nothing in front when the key is lifted.
    private let isFlagChosen: Bool
    /// Sets the value from one text. A list gets one item a call, the first one after `clear`.
    package let assign: @Sendable (inout Root, String) throws(SettingError) -> Void
    /// What is wrong with a list's item that earlier versions took, and what a start takes in its place; nil: nothing is.
    let amend: @Sendable (String) -> Amendment?
    /// Empties a list; does nothing for other forms.
    let clear: @Sendable (inout Root) -> Void
    /// The value's texts: one, or one for each item.
    package let texts: @Sendable (Root) -> [String]
    /// Set if a file may write the list's items as maps.
    private(set) var itemForm: ItemForm?
    /// Adds an item to a list of secrets as it is. One from a file has never passed `assign`, which might trim or refuse it.
    private var addSecret: (@Sendable (inout Root, String) -> Void)?

    /// A key with one value. `check` says what is wrong with a value that its type allows, or nil.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package init<Value: SettingValue>(
        _ path: String, _ property: Property<Root, Value>, flag: String? = nil, placeholder: String? = nil, traits: SettingTraits = [],
        isRequired: Bool = false, check: @escaping @Sendable (Value) -> String? = { _ in nil },
        isSecret: Bool = false, isGuard: Bool = false, _ help: String
    ) {
        self.path = path
        self.traits = traits
        self.flag = flag ?? flagName(path)
        self.isGuard = isGuard
        isWord = Value.isWord
        amend = { _ in nil }
        isFlagChosen = flag != nil
        form = Value.self == Bool.self ? .truth : .scalar(mayBeQuoted: Value.mayBeQuoted)
        self.placeholder = placeholder ?? Value.placeholder
        self.help = help
        self.isRequired = isRequired
        self.isSecret = isSecret
        assign = { (root: inout Root, text: String) throws(SettingError) in
            let value = try Value(settingText: text)
            if let refusal = check(value) { throw SettingError(refusal) }
            root[keyPath: property] = value
        }
        clear = { _ in }
        texts = { [$0[keyPath: property].settingText] }
    }

    /// A key with a list of texts. `check` says what is wrong with an item, or nil.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package init(
        _ path: String, list property: Property<Root, [String]>, placeholder: String, traits: SettingTraits = [], keepsBlanks: Bool = false,
        check: @escaping @Sendable (String) -> String? = { _ in nil }, amend: @escaping @Sendable (String) -> Amendment? = { _ in nil },
        isSecret: Bool = false, isGuard: Bool = false, _ help: String
    ) {
        self.path = path
        self.traits = traits
        self.amend = amend
        self.isGuard = isGuard
        isWord = false
        flag = flagName(path)
        isFlagChosen = false
        form = .list
        self.placeholder = placeholder
        self.help = help
        isRequired = false
        self.isSecret = isSecret
        assign = { (root: inout Root, text: String) throws(SettingError) in
            let text = keepsBlanks ? text : trimmed(text)
            if isBlank(text) { throw SettingError("is empty; an item must hold text") }
            if let refusal = check(text) { throw SettingError(refusal) }
            root[keyPath: property].append(text)
        }
        clear = { $0[keyPath: property].removeAll() }
        texts = { $0[keyPath: property] }
        if isSecret { addSecret = { $0[keyPath: property].append($1) } }
    }

    /// A key with a list of items that have several keys.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package init<Item: SettingItem>(_ path: String, items property: Property<Root, [Item]>, _ help: String) {
        (self.path, self.help, flag, form, placeholder) = (path, help, flagName(path), .list, Item.placeholder)
        (isRequired, isSecret, isGuard, isWord, isFlagChosen) = (false, false, false, false, false)
        amend = { _ in nil }
        assign = { (root: inout Root, text: String) throws(SettingError) in root[keyPath: property].append(try Item(settingText: trimmed(text))) }
        clear = { $0[keyPath: property].removeAll() }
        texts = { $0[keyPath: property].map(\.settingText) }
        itemForm = ItemForm(Item.self)
    }

    /// The key of a part, as a key of the whole: `path` and a "." are put in front, unless `path` is empty.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package init<Part>(
        lifting setting: Setting<Part>, path: String, read: @escaping @Sendable (Root) -> Part,
        change: @escaping @Sendable (inout Root, (inout Part) throws(SettingError) -> Void) throws(SettingError) -> Void
    ) {
        self.path = path.isEmpty ? setting.path : path + "." + setting.path
        flag = setting.isFlagChosen || path.isEmpty ? setting.flag : flagName(path) + "." + setting.flag
        isFlagChosen = setting.isFlagChosen
        form = setting.form
        placeholder = setting.placeholder
        traits = setting.traits
        help = setting.help
        isRequired = setting.isRequired
        isSecret = setting.isSecret
        isGuard = setting.isGuard
        (refusesNull, isRestriction, showsValue) = (setting.refusesNull, setting.isRestriction, setting.showsValue)
        isWord = setting.isWord
        amend = setting.amend
        itemForm = setting.itemForm
        assign = { (root: inout Root, text: String) throws(SettingError) in
            try change(&root) { (part: inout Part) throws(SettingError) in try setting.assign(&part, text) }
        }
        clear = { root in
            do throws(SettingError) {
                try change(&root) { (part: inout Part) throws(SettingError) in setting.clear(&part) }
            } catch {
                preconditionFailure("clearing a list does not fail")
            }
        }
        texts = { setting.texts(read($0)) }
        guard let add = setting.addSecret else { return }
        addSecret = { root, text in try? change(&root) { (part: inout Part) throws(SettingError) in add(&part, text) } }
    }

    /// Like `assign`, for one of the `texts` of a value that was checked before.
    package func restore(_ root: inout Root, _ text: String) throws(SettingError) {
        if let addSecret { addSecret(&root, text) } else { try assign(&root, text) }
    }

    /// The same key with `isRestriction`.
    package var restriction: Setting {
        var setting = self
        setting.isRestriction = true
        return setting
    }

    /// Leaves nothing of a key that guards something, whose value is a text or a list of texts.
    func makeEmpty(_ root: inout Root) {
        if form == .list { clear(&root) } else { try? assign(&root, "") }
    }

    /// A refused value as a message shows it.
    package func shown(_ text: String) -> String {
        guard !isSecret else { return "the value" }
        if let showsValue { return showsValue(text) }
        let text = withoutUser(text)
        return text.utf8.count > 2_048 ? "\"\(text.prefix(60))...\"" : "\"\(text)\""
    }

    /// A table of a part's keys, lifted to the whole.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package static func group<Part>(
        _ path: String, _ property: Property<Root, Part>, _ settings: [Setting<Part>]
    ) -> [Setting<Root>] {
        settings.map { setting -> Setting<Root> in
            Setting<Root>(lifting: setting, path: path, read: { $0[keyPath: property] }) {
                (root: inout Root, body: (inout Part) throws(SettingError) -> Void) throws(SettingError) in
                try body(&root[keyPath: property])
            }
        }
    }
}

/// What is done about a list's item that can't be what the list is for.
package struct Amendment: Sendable {
    /// What is wrong, as the end of a sentence that starts with the item.
    var refusal: String
    /// The items that were meant, or nothing.
    var instead: [String]
}

/// A flag's name for a key's path.
private func flagName(_ path: String) -> String {
    String(decoding: path.utf8.map { $0 == UInt8(ascii: "_") ? UInt8(ascii: "-") : $0 }, as: UTF8.self)
}

/// A key that holds a list of maps ("listeners"): in files and in the text form only, never a flag.
public struct SettingList<Root>: Sendable {
    public let path: String
    public let help: String
    /// The path, help and form of each key of an element, for documentation.
    public var elementKeys: [SettingKey] { makeKeys() }
    private let makeKeys: @Sendable () -> [SettingKey]
    package let count: @Sendable (Root) -> Int
    let append: @Sendable (inout Root) -> Void
    let removeAll: @Sendable (inout Root) -> Void
    /// The keys of the element at an index: "listeners.0.timeout".
    package let settings: @Sendable (Int) -> [Setting<Root>]

    /// `settings` is read for each element, and never for an empty list.
    @_semantics("optimize.sil.specialize.generic.never") @inline(never)
    package init<Element: Sendable>(
        _ path: String, _ property: Property<Root, [Element]>, new: @escaping @Sendable () -> Element,
        _ settings: @autoclosure @escaping @Sendable () -> [Setting<Element>], _ help: String
    ) {
        self.path = path
        self.help = help
        makeKeys = { settings().map { SettingKey($0, default: $0.texts(new())) } }
        count = { $0[keyPath: property].count }
        append = { $0[keyPath: property].append(new()) }
        removeAll = { $0[keyPath: property].removeAll() }
        self.settings = { index in
            settings().map { setting in
                Setting<Root>(lifting: setting, path: "\(path).\(index)", read: { $0[keyPath: property][index] }) {
                    (root: inout Root, body: (inout Element) throws(SettingError) -> Void) throws(SettingError) in
                    try body(&root[keyPath: property][index])
                }
            }
        }
    }
}

/// What documentation and help say about one key.
public struct SettingKey: Sendable, Equatable {
    public let path: String
    public let flag: String
    public let placeholder: String
    public let isList: Bool
    public let isTruth: Bool
    public let isRequired: Bool
    /// The default's texts: one, or one for each item of a list.
    public let defaultTexts: [String]
    public let help: String

    package init<Root>(_ setting: Setting<Root>, default texts: [String]) {
        path = setting.path
        flag = setting.flag
        placeholder = setting.placeholder
        isList = setting.form == .list
        isTruth = setting.form == .truth
        isRequired = setting.isRequired
        defaultTexts = setting.isRequired ? [] : texts
        help = setting.help
    }
}

/// A URL without who its user is: there may be a password.
func withoutUser(_ text: String) -> String {
    guard let colon = text.firstIndex(of: ":"), text[colon...].hasPrefix("://") else { return text }
    let start = text.index(colon, offsetBy: 3)
    let end = text[start...].firstIndex(of: "/") ?? text.endIndex
    guard let mark = text[start..<end].lastIndex(of: "@") else { return text }
    return text[..<start] + "***" + text[mark...]
}
