// /api/v1/aliases and devices/NAME/alias: gives a device a name that people can read.

import PikoControl
import PikoDocuments
import PikoFeatureSeam

struct AliasOperations: OperationSource {
    let aliases: AliasRecords
    let devices: DeviceOperations

    var operations: [Operation] {
        let path = "devices/{name}/alias"
        let tenant = [Parameter("tenant")]
        return [
            Operation("listAliases", .get("aliases"), for: .visitor, "List the aliases of all devices.", run: list),
            Operation("setDeviceAlias", .put(path), audit: "device.name", parameters: tenant, "Give a device an alias.", run: set),
            Operation("removeDeviceAlias", .delete(path), audit: "device.unname", parameters: tenant, "Remove its alias.", run: remove),
        ]
    }

    private func list(_ call: Call<NoInput, AliasList>) { call.reply(AliasList(aliases: aliases.index.aliases)) }

    private func set(_ call: Call<DeviceAlias, NamedDevice>) {
        let alias = call.input.alias
        devices.find(call) { key, device in
            guard device.view.isEnrolled else {
                return call.refuse(Refusal(.conflict, "\(key) is not enrolled; only enrolled devices keep their name"))
            }
            var answer = NamedDevice()
            answer.device = device
            answer.device.view.alias = alias
            var entry = Self.auditEntry(key, alias)
            entry.isChange = device.view.alias != alias
            do throws(Refusal) {
                try aliases.set(alias, of: key) { call.reply(answer, audit: entry, after: $0) }
            } catch {
                call.refuse(error)
            }
        }
    }

    /// Needs no inventory, so it also frees the alias of a device that no node lists any more.
    private func remove(_ call: Call<NoInput, DoneDocument>) throws {
        let key = devices.key(in: call)
        guard let alias = aliases.alias(of: key) else { throw Refusal(.unknown, "no device with an alias is called \(key)") }
        aliases.remove(of: key) { call.reply(audit: Self.auditEntry(key, alias), after: $0) }
    }

    private static func auditEntry(_ key: String, _ alias: String) -> AuditEntry {
        AuditEntry(object: NameSearch.ownName(key), detail: "\(key): \(alias)", subject: key)
    }
}
