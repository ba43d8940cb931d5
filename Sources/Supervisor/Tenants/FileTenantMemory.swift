// The tenants that this node has had from files, in `file-tenants.json`. A start learns from it which files went meanwhile. Does no I/O.

import PikoJSON

/// Holds no secret.
struct FileTenantMemory {
    /// What the record of the tenant's removal would need.
    struct Entry: Equatable {
        let keys: String
        let references: Set<String>
        let outline: TenantOutline
    }

    /// By the tenant's name.
    var entries: [String: Entry] = [:]

    var bytes: [UInt8] {
        let members = entries.sorted { $0.key < $1.key }.map { name, entry in
            let references = JSONValue(strings: entry.references.sorted())
            return JSONMember(name, JSONValue(fields: ["keys": .string(entry.keys), "gifts": references, "outline": entry.outline.json]))
        }
        return JSONValue.object(members).documentBytes
    }

    /// Adds the tenants that it lacks. Returns false if the file is damaged.
    mutating func merge(stored bytes: [UInt8]) -> Bool {
        guard case .object(let members)? = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else { return false }
        for member in members where entries[member.name] == nil {
            entries[member.name] = Entry(
                keys: member.value.text("keys"), references: Set(member.value["gifts"]?.allStrings ?? []),
                outline: TenantOutline(json: member.value["outline"] ?? .object([])))
        }
        return true
    }
}
