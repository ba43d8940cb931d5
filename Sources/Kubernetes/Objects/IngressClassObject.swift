// An IngressClass, which assigns the Ingresses that name it to a controller.

internal import PikoJSON

/// What the controller knows of an IngressClass.
struct IngressClassObject: ClusterObject {
    static let kind = ObjectKind.ingressClass
    static let isOptional = true
    /// The chart writes this whatever its class is. An upgrade could not change it, because the field is immutable.
    private static let chartController = "piko/kubernetes"

    var metadata: Metadata
    var isOurs: Bool
    /// Whether a controller whose own class has this name would take it too.
    var isAmbiguous = false
    /// Whether Helm made it. Under an alias, the chart's labels have any name.
    var isFromHelm: Bool
    var hasParameters: Bool

    init(_ metadata: Metadata, _ object: JSONValue, className: String) {
        self.metadata = metadata
        let controller = object["spec"]?["controller"]?.string
        let namesUs = controller == "\(className)/kubernetes"
        if metadata.key.name == className {
            isOurs = namesUs || controller == Self.chartController
        } else if let owner = object.mark("annotations", "piko/class") {
            isOurs = namesUs && owner == className
        } else {
            // The class of another release leads to another server.
            isOurs = namesUs && object.mark("labels", "app.kubernetes.io/name") != "piko-agent"
            isAmbiguous = isOurs && controller == Self.chartController
        }
        isFromHelm = object.mark("labels", "helm.sh/chart") != nil
        hasParameters = object["spec"]?["parameters"] != nil
    }
}
