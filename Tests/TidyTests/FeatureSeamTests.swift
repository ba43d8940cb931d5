// Code outside a feature's folder may name only the feature's entry points, and only in the files that are listed here.

import Foundation
import Testing

@Suite struct FeatureSeamTests {
    /// For each folder: its entry points, and the files that may name them. Prefer an event of `NodeFeature` to a new entry.
    private static let seams: [String: [String: Set<String>]] = [
        "Supervisor/Login": ["LoginService": ["Node"]],
        "Supervisor/UDP": ["PortLender": ["Node"]],
        "Worker/UDP": ["UDPPorts": ["Worker"]],
        "Supervisor/Fleet": ["FleetFeature": ["Node"]],
        "Supervisor/Claims": ["ClaimKeeper": ["Node", "OwnerService"]],
        "Worker/Certificates": [
            "AutomaticCertificates": ["WorkerTLS"], "HTTPChallenge": ["ProxyConnection", "Reception"], "TLSChallenge": ["Reception"],
            "CertificateWaits": ["Reception"], "AddressReport": ["UpstreamConnection", "AgentCalls"],
        ],
        "Worker/Login": [
            "Caller": ["RequestPhases"], "UserLogin": ["RequestPhases"], "UserLoginCheck": ["RequestPhases"],
            "VisitorRules": ["Authentications", "OfferHeader"], "LoginQuestions": ["Authentications"], "PreparedRule": ["TenantTable"],
            "EndpointPolicy": ["RequestPhases", "RouteTable"], "LoginSteps": ["RequestPhases"], "RuleCheck": ["RequestPhases"],
            "ForwardCheck": ["RequestPhases", "ProxyConnection"], "Visit": ["RequestPhases", "ProxyConnection", "ExchangeReport"],
        ],
        "Worker/Fleet": [
            "WorkerFleet": ["Worker", "ProxyPort", "ProxyConnection", "UpstreamPort"], "DeviceTokens": ["Authentications"],
        ],
        "Worker/Visits": ["VisitReporter": ["ProxyPort"], "LastVisit": ["ProxyConnection", "StreamConnection"]],
        "Worker/Claims": ["ClaimTable": ["Worker", "ProxyPort"], "OfferHeader": ["UpstreamConnection"]],
    ]

    /// "Sources/Worker/Features/Fleet/A.swift" belongs to "Worker/Fleet".
    private static func feature(of file: SourceFile) -> String? {
        let parts = file.path.split(separator: "/")
        return parts.count > 4 && parts[2] == "Features" ? "\(parts[1])/\(parts[3])" : nil
    }

    /// The identifiers of a line, unless it is a comment.
    private static func words(_ line: Substring) -> [Substring] {
        guard line.utf8.first(where: { $0 != 32 }) != UInt8(ascii: "/") else { return [] }
        return line.utf8.split { !($0 | 32 >= 97 && $0 | 32 <= 122 || $0 >= 48 && $0 <= 57) }.map { Substring($0) }
    }

    /// The same table as `seams`, read from the files of one module.
    private static func uses(in files: [SourceFile]) -> [String: [String: Set<String>]] {
        var homes: [Substring: String] = [:]
        for file in files {
            guard let feature = feature(of: file) else { continue }
            for line in file.lines where line.first != " " {
                let words = words(line).filter { $0 != "final" }
                if words.count > 1, ["class", "struct", "enum", "protocol", "typealias"].contains(words[0]) { homes[words[1]] = feature }
            }
        }
        var uses: [String: [String: Set<String>]] = [:]
        for file in files {
            let (own, name) = (feature(of: file), URL(fileURLWithPath: file.path).deletingPathExtension().lastPathComponent)
            for word in file.lines.flatMap(words) {
                if let home = homes[word], home != own { uses[home, default: [:]][String(word), default: []].insert(name) }
            }
        }
        return uses
    }

    @Test func findsUsesOutsideTheFolder() {
        let files = [
            SourceFile(
                path: "Sources/M/Features/F/A.swift", lines: ["final class A {", "    struct Inner {}", "}", "enum B { let a: A }"]),
            SourceFile(path: "Sources/M/Other.swift", lines: ["    // B", "let all: [A] = Inner(B2)"]),
        ]
        #expect(Self.uses(in: files) == ["M/F": ["A": ["Other"]]])
    }

    @Test(arguments: ["Supervisor", "Worker"]) func featuresAreUsedThroughTheirSeams(module: String) {
        let uses = Self.uses(in: Tree.swift.filter { $0.path.hasPrefix("Sources/\(module)/") })
        #expect(Set(uses.keys) == Set(Self.seams.keys.filter { $0.hasPrefix(module) }))
        for (feature, types) in uses {
            for (type, files) in types {
                for file in files.subtracting(Self.seams[feature]?[type] ?? []) {
                    Issue.record("\(file).swift names \(type), which belongs to \(feature); use the feature's seam")
                }
            }
        }
    }
}
