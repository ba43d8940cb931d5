// What the claims of Google, Entra and others prove.

import PikoConfig
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoCLI
@testable import PikoServerSettings
@testable import PikoHelperJobs
@testable import PikoHelpers

@Suite struct IdentityClaimsTests {
    private func identity(_ claims: String, issuer: String = "https://id.test", trustsEmail: Bool = false) throws -> LoginIdentity {
        var provider = LoginProvider()
        (provider.issuer, provider.trustsEmail) = (issuer, trustsEmail)
        var job = LoginJob(provider, callbackURL: "")
        job.nonce = "n"
        let text = Array(#"{"sub": "a b", "nonce": "n", "exp": 1, "email": "ada@Example.com", \#(claims)}"#.utf8)
        let identity = try IdentityClaims(try JSONValue.parse(text.span), for: job).identity
        #expect(LoginIdentity(text: identity.text) == identity && identity.subject == "a%20b")
        return identity
    }

    @Test func googleProvesADomainOnlyWithHostedDomain() throws {
        let google = "https://accounts.google.com"
        #expect(try identity(#""email_verified": true, "hd": "example.com""#, issuer: google).domain == "example.com")
        #expect(try identity(#""email_verified": true, "hd": "other.com""#, issuer: google).domain == "")
        #expect(try identity(#""email_verified": true"#, issuer: google).domain == "")
        #expect(try identity(#""email_verified": true"#).domain == "example.com")
    }

    @Test func anAddressCountsOnlyIfItIsVerified() throws {
        #expect(try identity(#""tid": "t""#).email == "")
        #expect(try identity(#""xms_edov": true"#).email == "ada@Example.com")
        #expect(try identity(#""tid": "t""#, trustsEmail: true).email == "ada@Example.com")
        #expect(try identity(#""email_verified": false"#, trustsEmail: true).email == "")
    }

    @Test(arguments: [("1", true), (#""1""#, true), (#""True""#, true), ("0", false), (#""0""#, false), (#""""#, false), ("null", false)])
    func aVerificationHasSeveralSpellings(_ value: String, _ counts: Bool) throws {
        #expect(try identity(#""xms_edov": \#(value)"#, trustsEmail: true).email.isEmpty != counts)
    }

    @Test func aJobKeepsItsReleasedForm() throws {
        let text = "https%3A%2F%2Fid.test piko a%20b groups true back code verifier nonce"
        var job = try #require(LoginJob(environment: ["PIKO_LOGIN_JOB": text]))
        #expect(job.groups == nil && !job.provider.trustsUnverifiedEmail && job.provider.clientSecret == "a b")
        job.groups = ["a b", "\"é"]
        #expect(job.environment["PIKO_LOGIN_JOB"] == text)
        #expect(LoginJob(environment: job.environment)?.groups == job.groups)
    }

    @Test func missingGroupsAreReported() throws {
        #expect(try identity(#""_claim_names": {"groups": "src1"}"#).lacksGroups)
        #expect(try identity(#""groups": "one""#).groups == ["one"])
    }
}
