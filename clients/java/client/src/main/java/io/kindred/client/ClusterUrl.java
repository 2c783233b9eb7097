package io.kindred.client;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A parsed connection string. Errors never repeat the whole string, which may contain a secret.
 *
 * @param endpoints the addresses, as {@code host:port}
 * @param tls whether the scheme requires TLS
 * @param query the values of the region and failover parameters
 */
record ClusterUrl(List<String> endpoints, boolean tls, Map<String, String> query) {

  private static final int DEFAULT_PORT = 7400;
  private static final Pattern ADDRESS =
      Pattern.compile("(\\[[0-9A-Fa-f:.]+(?:%[\\w.-]+)?]|[\\w.-]+)(?::(\\d{1,5}))?");
  private static final Pattern LOOPBACK =
      Pattern.compile(
          "(?i)(dns:///)?(localhost\\.?|127(\\.\\d{1,3}){3}|\\[(0*:)+0*1])(:\\d+)?|unix:.*");

  private static final Pattern REGION_QUERY =
      Pattern.compile(
          "(.*://.*)\\?((?:region|failover)=[\\w.,-]+(?:&(?:region|failover)=[\\w.,-]+)?)");

  ClusterUrl(List<String> endpoints, boolean tls) {
    this(endpoints, tls, Map.of());
  }

  static ClusterUrl parse(String text) {
    String rest = text.strip();
    Map<String, String> query = new HashMap<>();
    Matcher regional = REGION_QUERY.matcher(rest);
    if (regional.matches()) {
      rest = regional.group(1);
      for (String parameter : regional.group(2).split("&", -1)) {
        String[] parts = parameter.split("=", 2);
        query.merge(parts[0], parts[1], (first, second) -> first + "," + second);
      }
    }
    if (rest.contains("@")) {
      throw new IllegalArgumentException(
          "a Kindred URL must not contain user info: pass the token to bearerToken, or set"
              + " KINDRED_TOKEN");
    }
    int separator = rest.indexOf("://");
    boolean isUrl = separator >= 0;
    String scheme = isUrl ? rest.substring(0, separator).toLowerCase(Locale.ROOT) : "kindred";
    if (!scheme.equals("kindred") && !scheme.equals("kindreds")) {
      throw new IllegalArgumentException(
          "unsupported URL scheme: use kindred://, or kindreds:// for TLS");
    }
    if (isUrl) {
      rest = rest.substring(separator + "://".length()).replaceFirst("/$", "");
    }
    if (rest.contains("/") || rest.contains("?") || rest.contains("#")) {
      throw new IllegalArgumentException(
          "a Kindred URL must not contain a path or a query, except ?region=eu&failover=us:"
              + " use kindred://host:port,host:port");
    }
    List<String> endpoints =
        Arrays.stream(rest.split(",", -1)).map(part -> endpoint(part.strip(), isUrl)).toList();
    return new ClusterUrl(endpoints, scheme.equals("kindreds"), query);
  }

  private static String endpoint(String text, boolean portOptional) {
    Matcher address = ADDRESS.matcher(text);
    if (address.matches() && (portOptional || address.group(2) != null)) {
      int port = address.group(2) == null ? DEFAULT_PORT : Integer.parseInt(address.group(2));
      if (port >= 1 && port <= 65_535) {
        return address.group(1) + ":" + port;
      }
    }
    throw new IllegalArgumentException(
        "invalid endpoint \"" + text + "\": use host:port, such as 127.0.0.1:7400 or [::1]:7400");
  }

  /** Returns whether an address is on this machine, without resolving any hostname. */
  static boolean isLoopback(String address) {
    return LOOPBACK.matcher(address).matches();
  }
}
