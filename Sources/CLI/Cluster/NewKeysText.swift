// What `piko server new-keys` prints: what has ended, and the commands that end the rest.

import PikoBase
import PikoDocuments
import PikoText

extension NewKeysAnswer {
    var text: String {
        var lines = ["This node has new keys. Give each user a new invite. All admin keys are revoked."]
        if !nodes.isEmpty { lines.append("These nodes are locked out until they join again: \(nodes.joined(separator: ", "))") }
        lines.append("A thief may still have other keys. docs/theft.md has all steps.")
        if tenants > 0 {
            lines.append("Replace the tenants' secrets:")
            lines += tenantNames.map { "  piko tenants new-keys \(ShellText.word($0)) --yes" }
            if tenants > tenantNames.count { lines.append("  and so on for each tenant in piko tenants list") }
        }
        if hasFileTenants { lines.append("Replace the secrets of the tenants in files, on every node.") }
        if hasFleet {
            lines.append("A new fleet key cuts off every device. First copy a new enrolment token to each device, through its tunnel:")
            lines.append("  piko fleet key --prefix PREFIX --key-file NEW-KEY")
            if tenants > 0 || hasFileTenants { lines.append("For a tenant's devices, add --tenant-id NAME.") }
            lines.append("During a break-in, it is safer to replace the key at once and lose the devices.")
        }
        if !secrets.isEmpty { lines.append("Replace these settings with piko server apply: \(secrets.joined(separator: ", "))") }
        lines.append("Replace any secrets in this node's own file and flags, such as login and fleet keys.")
        lines.append("After the last key, close the connections that the old keys have opened meanwhile:")
        lines.append("  piko server disconnect --authenticated")
        lines.append("Your backups hold the old keys, and a daily backup may refuse to replace them. Move them away, and take a new one:")
        lines.append("  piko server backup FILE")
        return lines.map { VisibleText.escaping($0) + "\n" }.joined()
    }
}
