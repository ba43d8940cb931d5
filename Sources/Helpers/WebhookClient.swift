// Posts a message to the operator's webhook. Errors never quote the URL's path or the receiver's answer, which may hold secrets.

import PikoConfig
import PikoHelperJobs
import PikoTransport
import PikoTunnels
import PikoWire

enum WebhookClient {
    static func post(_ job: WebhookJob, within time: Duration) throws(CommandFailure) -> [UInt8] {
        guard let url = FetchURL(job.url) else { throw CommandFailure("not an http or https URL") }
        let answer: ClientResponse
        do throws(RequestFailure) {
            answer = try WebClient().send(.post, url, fields: job.fields, body: Array(job.body.utf8), within: time)
        } catch {
            throw CommandFailure(error.description)
        }
        guard (200..<300).contains(answer.status) else { throw CommandFailure("status \(answer.status)") }
        return []
    }
}
