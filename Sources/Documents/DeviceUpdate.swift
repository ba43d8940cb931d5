// What users see of a device's update.

package import PikoFleet
import PikoJSON

package struct DeviceUpdate: Document {
    private var status = ""
    private var installed: String?
    private var kept: String?
    private var serial: UInt64?
    private var fallbacks = 0

    package init() {}

    package init(report: UpdateReport) {
        status = report.summary
        installed = report.installed?.description
        kept = report.kept?.description
        serial = report.serial.map { UInt64(clamping: $0) }
        fallbacks = report.fallbacks
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("status", &status, "\"downloading 40%\", \"on trial\", \"kept\" or \"not running\". Empty after a revert.")
        fields.map("installed", &installed, "The version of the installed program.")
        fields.map("kept", &kept, "The version of the program that has passed its trial.")
        fields.map("serial", &serial, "The serial of the last text that it has kept. It takes no lower one.")
        fields.map("fallbacks", &fallbacks, "How often the installed program has had to take over since the boot.")
    }
}
