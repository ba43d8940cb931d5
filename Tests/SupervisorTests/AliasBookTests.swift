// An alias stands for one device or for none, whatever two nodes have written at once.

import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

@Suite struct AliasBookTests {
    private static let box = "acme/box-k7d2m9xq4hw8rt3ncb5f"
    private static let other = "acme/box-aaaaaaaaaaaaaaaaaaaa"
    private var book = AliasBook()

    init() { book.set("acme/berlin-1", of: Self.box) }

    @Test(arguments: ["", "-ssh", "-a-b"]) func translatesADeviceAndItsEndpoints(suffix: String) {
        #expect(book.realName(of: "acme/berlin-1" + suffix) == Self.box + suffix)
        #expect(book.aliasName(of: Self.box + suffix) == "acme/berlin-1" + suffix)
    }

    @Test(arguments: ["", "acme", "acme/berlin", "acme/berlin-10", "berlin-1", "beta/berlin-1", "acme/berlin-1ssh"])
    func knowsNoOtherName(name: String) { #expect(book.realName(of: name) == nil) }

    @Test mutating func hidesNoDevice() {
        book.set("acme/box", of: Self.box)
        #expect(book.realName(of: Self.other + "-ssh") == nil)
        #expect(book.realName(of: "acme/berlin-1") == nil)
    }

    @Test(arguments: ["acme/berlin-1", "acme/berlin", "acme/berlin-1-ssh"]) mutating func aClashResolvesToNothing(alias: String) {
        #expect(book.rival(of: alias, for: Self.other)?.device == Self.box)
        #expect(book.rival(of: alias, for: Self.box) == nil)
        book.set(alias, of: Self.other)
        #expect(book.realName(of: "acme/berlin-1-ssh") == nil)
        book.set(nil, of: Self.other)
        #expect(book.realName(of: "acme/berlin-1-ssh") == Self.box + "-ssh")
    }
}
