// Fetches a key set. The supervisor checks the document.

import PikoConfig
import PikoHelperJobs
import PikoTransport
import PikoTunnels
import PikoWire

enum KeySetClient {
    static func fetch(_ job: KeySetJob, within time: Duration) throws(CommandFailure) -> [UInt8] {
        guard let url = FetchURL(job.url) else { throw CommandFailure("not an http or https URL") }
        let answer: ClientResponse
        do throws(RequestFailure) {
            let web = WebClient(bytesMax: KeySetJob.bytesMax)
            web.isPublicOnly = job.isPublicOnly
            answer = try web.send(.get, url, fields: ["Accept: application/json"], within: time)
        } catch {
            if case .response(.tooLarge) = error { throw CommandFailure("larger than \(KeySetJob.bytesMax) bytes") }
            throw CommandFailure(error.description)
        }
        guard answer.status == 200 else { throw CommandFailure("status \(answer.status)") }
        return answer.body
    }
}
