// An alias stands for one device or for none, whatever two nodes have written at once.

import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

@Suite struct AliasIndexTests {
    private static let box = "acme/box-k7d2m9xq4hw8rt3ncb5f"
    private static let other = "acme/box-aaaaaaaaaaaaaaaaaaaa"
    private var index = AliasIndex()

    init() { index.set("acme/berlin-1", of: Self.box) }

    @Test(arguments: ["", "-ssh", "-a-b"]) func translatesADeviceAndItsEndpoints(suffix: String) {
        #expect(index.realName(of: "acme/berlin-1" + suffix) == Self.box + suffix)
        #expect(index.aliasName(of: Self.box + suffix) == "acme/berlin-1" + suffix)
    }

    @Test(arguments: ["", "acme", "acme/berlin", "acme/berlin-10", "berlin-1", "beta/berlin-1", "acme/berlin-1ssh"])
    func knowsNoOtherName(name: String) { #expect(index.realName(of: name) == nil) }

    @Test mutating func hidesNoDevice() {
        index.set("acme/box", of: Self.box)
        #expect(index.realName(of: Self.other + "-ssh") == nil)
        #expect(index.realName(of: "acme/berlin-1") == nil)
    }

    @Test(arguments: ["acme/berlin-1", "acme/berlin", "acme/berlin-1-ssh"]) mutating func aClashResolvesToNothing(alias: String) {
        #expect(index.competitor(of: alias, for: Self.other)?.device == Self.box)
        #expect(index.competitor(of: alias, for: Self.box) == nil)
        index.set(alias, of: Self.other)
        #expect(index.realName(of: "acme/berlin-1-ssh") == nil)
        index.set(nil, of: Self.other)
        #expect(index.realName(of: "acme/berlin-1-ssh") == Self.box + "-ssh")
    }
}
