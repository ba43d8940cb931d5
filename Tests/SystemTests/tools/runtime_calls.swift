// Uses reference counts and exclusive access in the way that its argument names, for test_swift_runtime.py.

import Glibc

struct Value: ~Copyable {
    var number = 0

    func read(_ body: () -> Void) { body() }
    mutating func modify(_ body: () -> Void) { body() }
}

final class Object {
    var first = Value()
    var second = Value()

    deinit { print("freed") }

    func access(_ kind: String, _ body: () -> Void = {}) {
        switch kind {
        case "read": first.read(body)
        case "modify": first.modify(body)
        case "load": print(first.number)
        case "store": first.number = 1
        default: second.modify(body)
        }
    }
}

func hold(_ object: Object, in list: inout [Object]) { list.append(object) }

func count(_ pointer: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    guard let pointer else { return nil }
    let (shared, own) = (Unmanaged<Object>.fromOpaque(pointer).takeUnretainedValue(), Object())
    var list: [Object] = []
    for _ in 0..<5_000 {
        own.access("modify") { for _ in 0..<100 { hold(shared, in: &list) } }
        list.removeAll(keepingCapacity: true)
    }
    return nil
}

func run(_ words: [String]) {
    let object = Object()
    if words == ["threads"] {
        let pointer = Unmanaged.passUnretained(object).toOpaque()
        var thread = pthread_t()
        swift_runtime_expect_threads()
        pthread_create(&thread, nil, { count($0) }, pointer)
        _ = count(pointer)
        pthread_join(thread, nil)
    } else {
        object.access(words[0]) { object.access("other") { if words[1] != "none" { object.access(words[1]) } } }
        object.access("modify")
    }
    withExtendedLifetime(object) { print("done") }
}

run(Array(CommandLine.arguments.dropFirst()))
