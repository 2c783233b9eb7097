import com.google.gson.Gson;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.List;
import java.util.TreeSet;

/** Resolves a conflict with the JDK's HTTP client. */
public class Main {
  record Version(String value) {}

  record KeyState(List<Version> versions, String context) {}

  record Row(String key) {}

  record KeyPage(List<Row> keys, String resume) {}

  record Problem(String reason, String outcome) {}

  static final HttpClient CLIENT = HttpClient.newHttpClient();
  static final Gson GSON = new Gson();

  public static void main(String[] args) throws Exception {
    String keys = args[0] + "/v1/buckets/default/keys";
    String cart = keys + "/java/cart";

    // Two writes with the same context are concurrent, so Kindred keeps both.
    String context = put(cart, "milk", null);
    put(cart, "milk,eggs", context);
    put(cart, "milk,bread", context);

    String listed = send(request(cart + "?on-conflict=all"), 300).body();
    KeyState conflict = GSON.fromJson(listed, KeyState.class);
    List<String> siblings = conflict.versions().stream().map(Version::value).sorted().toList();
    System.out.println("siblings: " + String.join(" ", siblings));
    var items = new TreeSet<String>();
    siblings.forEach(sibling -> items.addAll(List.of(sibling.split(","))));
    put(cart, String.join(",", items), conflict.context());
    System.out.println("merged: " + send(request(cart), 200).body());

    String resume = null;
    do {
      String url = keys + "?prefix=java/" + (resume == null ? "" : "&resume=" + resume);
      KeyPage page = GSON.fromJson(send(request(url), 200).body(), KeyPage.class);
      page.keys().forEach(row -> System.out.println("key: " + row.key()));
      resume = page.resume();
    } while (resume != null);

    var missing = request(args[0] + "/v1/buckets/missing/keys/cart").PUT(BodyPublishers.noBody());
    Problem problem = GSON.fromJson(send(missing, 404).body(), Problem.class);
    System.out.println("error: " + problem.reason() + " " + problem.outcome());
  }

  static String put(String url, String text, String context) throws Exception {
    var request = request(url).PUT(BodyPublishers.ofString(text));
    if (context != null) {
      request.header("Kindred-Context", context);
    }
    return send(request, 204).headers().firstValue("Kindred-Context").orElseThrow();
  }

  static HttpRequest.Builder request(String url) {
    return HttpRequest.newBuilder(URI.create(url));
  }

  static HttpResponse<String> send(HttpRequest.Builder request, int expectedStatus) throws Exception {
    var response = CLIENT.send(request.build(), BodyHandlers.ofString());
    if (response.statusCode() != expectedStatus) {
      throw new IOException(response.statusCode() + ": " + response.body());
    }
    return response;
  }
}
