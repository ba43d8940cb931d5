// Runs eight HTTP/2 requests with Java's HttpClient, each on its own connection, and prints how many got 200.
// Arguments: URL, the authority's certificate.

import java.io.FileInputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

public class Wait {
    public static void main(String[] arguments) throws Exception {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setCertificateEntry("piko", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(arguments[1])));
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        var request = HttpRequest.newBuilder(URI.create(arguments[0])).build();
        var clients = Stream.generate(() -> HttpClient.newBuilder().sslContext(tls).build()).limit(8).toList();
        var running = clients.stream().map(client -> client.sendAsync(request, HttpResponse.BodyHandlers.discarding())).toList();
        var answers = running.stream().map(answer -> answer.exceptionally(error -> null).join());
        System.out.print(answers.filter(answer -> answer != null && answer.statusCode() == 200 && answer.version() == HttpClient.Version.HTTP_2).count());
    }
}
