package io.kindred.examples;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

class SnippetsTest {

  /** Checks that every Java snippet in the README appears in Snippets.java or SessionsTest.java. */
  @Test
  void theReadmeShowsMethodsThatCompile() throws IOException {
    String readme = Files.readString(Path.of("../README.md"));
    String program =
        Files.readString(Path.of("src/main/java/io/kindred/examples/Snippets.java"))
                .replaceAll("(?m)^  ", "")
            + Files.readString(Path.of("src/test/java/io/kindred/examples/SessionsTest.java"));
    List<String> snippets =
        Pattern.compile("(?s)```java\n(.*?)```")
            .matcher(readme)
            .results()
            .map((MatchResult match) -> match.group(1))
            // The project doesn't depend on OpenTelemetry.
            .filter(snippet -> !snippet.contains("OpenTelemetry"))
            .toList();
    assertTrue(snippets.size() >= 2, () -> "only " + snippets.size() + " snippets");
    for (String snippet : snippets) {
      assertTrue(
          program.contains(snippet), () -> "Snippets.java is missing this snippet:\n" + snippet);
    }
  }
}
