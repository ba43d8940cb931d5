// /api/v1/claims: the same hosts and ports that `piko server status routes` lists and `piko server release` frees.

import PikoControl
import PikoJSON

/// The routes of claims.
struct ClaimRoutes: APIResource {
    let leases: any NodeFeature
    let records: RecordStore

    var routes: [APIRoute] {
        [APIRoute(get: "claims", for: .visitor, list), APIRoute("DELETE", "claims/*", action: "claim.release", release)]
    }

    private var claims: [JSONValue] {
        let report = leases.report(at: "routes")?.body ?? []
        return (try? JSONValue.parse(report.span, bytesMax: .max))?.array?.filter { $0.text("type") != "route" } ?? []
    }

    private func list(_ request: APIRequest) throws {
        let query = try ListQuery(request.target.query, states: ["active", "held", "blocked"])
        let found = claims.filter { query.matches([$0.text("name"), $0.text("endpoint"), $0.text("tenant")], state: $0.text("state")) }
        request.reply(APIAnswer(query.page(found, key: { $0.text("name") }, json: { $0 })))
    }

    private func release(_ request: APIRequest) throws {
        guard let claim = claims.first(where: { $0.text("name") == request.name.lowercased() }), let command = leases.commands["release"]
        else { throw APIError(404, "nobody has claimed \(request.name)") }
        command(.object([JSONMember(claim.text("type") == "host" ? "host" : "port", .string(claim.text("name")))])) { result in
            let failure = result["error"]?.string
            if let failure, claims.contains(where: { $0["name"] == claim["name"] }) {
                return request.reply(APIAnswer(APIError(409, failure)))
            }
            var answer = APIAnswer(.object([]), detail: "endpoint \(claim.text("endpoint"))")
            answer.arrived(at: [records.nodeID], failure: failure)
            request.reply(answer)
        }
    }
}
