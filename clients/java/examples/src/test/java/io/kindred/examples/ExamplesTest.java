package io.kindred.examples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Runs each example against three real nodes. */
class ExamplesTest {

  private static LocalCluster cluster;

  @BeforeAll
  static void start() throws IOException, InterruptedException {
    cluster = new LocalCluster();
  }

  @AfterAll
  static void stop() {
    if (cluster != null) {
      cluster.close();
    }
  }

  private static List<String> run(Consumer<String[]> main) {
    PrintStream before = System.out;
    ByteArrayOutputStream printed = new ByteArrayOutputStream();
    System.setOut(new PrintStream(printed, true, StandardCharsets.UTF_8));
    try {
      main.accept(cluster.endpoints());
    } finally {
      System.setOut(before);
    }
    return printed.toString(StandardCharsets.UTF_8).lines().toList();
  }

  @Test
  void cart() {
    List<String> lines = run(Cart::main);
    assertEquals(3, lines.size(), lines::toString);
    assertTrue(
        List.of("conflict: [eggs,milk, bread,milk]", "conflict: [bread,milk, eggs,milk]")
            .contains(lines.get(0)),
        lines::toString);
    assertEquals("resolved: bread,eggs,milk", lines.get(1));
    assertEquals("updated: bread,eggs,milk,salt", lines.get(2));
  }

  @Test
  void profile() {
    assertEquals(List.of("read 20 of 20 own writes at ONE"), run(Profile::main));
  }

  @Test
  void importRecords() {
    assertEquals(List.of("stored 5000 of 5000"), run(Import::main));
  }

  @Test
  void outcomes() {
    assertEquals(List.of("seen: true", "rejected and not applied: true"), run(Outcomes::main));
  }

  @Test
  void locks() {
    assertEquals(
        List.of(
            "Ann is captain", "Ben lost to Ann", "transferred: true", "has a fencing token: true"),
        run(Locks::main));
  }

  /** Runs in its own JVM, because it reads the environment. */
  @Test
  void quickStart() throws IOException, InterruptedException {
    ProcessBuilder java =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "-cp",
            System.getProperty("java.class.path"),
            QuickStart.class.getName());
    java.environment().keySet().removeIf(name -> name.startsWith("KINDRED_"));
    java.environment()
        .put("KINDRED_ENDPOINT", "kindred://" + String.join(",", cluster.endpoints()));
    Process program = java.start();
    String printed = new String(program.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    String errors = new String(program.getErrorStream().readAllBytes(), StandardCharsets.UTF_8);
    assertEquals(0, program.waitFor(), errors);
    assertTrue(
        Files.readString(Path.of("../README.md")).contains("```text\n" + printed + "```"), printed);
  }

  /** Ensures that the README shows exactly the program that is tested here. */
  @Test
  void theReadmeShowsTheQuickStart() throws IOException {
    String readme = Files.readString(Path.of("../README.md"));
    String program =
        Files.readString(Path.of("src/main/java/io/kindred/examples/QuickStart.java"))
            .replace("package io.kindred.examples;\n\n", "");
    assertTrue(readme.contains(program), "the README does not match QuickStart.java");
  }
}
