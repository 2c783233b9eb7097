package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class EndpointHealthTest {

  private record Tick(
      int times,
      String calls,
      String streams,
      String watches,
      String ejected,
      String unresponsive,
      String down,
      String busy,
      String probes,
      String successes,
      Map<String, Long> roundTripsMs) {}

  private record Case(String name, String endpoints, List<Tick> ticks) {}

  @Test
  void passesTheSharedCases() throws IOException {
    String text = Files.readString(Path.of("../../conformance/ejection-policy.json"));
    for (Case one : new Gson().fromJson(text, Case[].class)) {
      List<EndpointHealth> all =
          one.endpoints().chars().mapToObj(name -> new EndpointHealth(0)).toList();
      long now = 0;
      for (Tick tick : one.ticks()) {
        for (int i = 0; i < tick.times(); i++) {
          now += 100_000_000;
          play(one, tick, now, all);
        }
      }
    }
  }

  @Test
  void windowUpdateForRepeatedProbeIsNotProgress() {
    EndpointHealth health = new EndpointHealth(0);
    health.probeSent(0);
    assertTrue(health.trustsWindowUpdates(100_000_000));
    health.probeEnded(1_000_000_000, false);
    health.probeSent(1_100_000_000);
    assertFalse(health.trustsWindowUpdates(1_200_000_000));
    assertTrue(health.trustsWindowUpdates(1_500_000_000));
  }

  private static void play(Case one, Tick tick, long now, List<EndpointHealth> all) {
    String[] names = one.endpoints().split("");
    EndpointHealth.judge(now, all);
    for (int i = 0; i < names.length; i++) {
      boolean watch = tick.watches() != null && tick.watches().contains(names[i]);
      all.get(i).addLoad(tick.calls().contains(names[i]), tick.streams().contains(names[i]), watch);
    }
    List<EndpointHealth> due = EndpointHealth.dueForProbe(now, all, false);
    due.forEach(health -> health.probeSent(now));
    for (EndpointHealth health : all) {
      String name = names[all.indexOf(health)];
      assertEquals(
          Stream.of(tick.ejected(), tick.unresponsive(), tick.probes())
              .map(listed -> listed.contains(name))
              .toList(),
          List.of(health.isEjected(), health.isUnresponsive(), due.contains(health)),
          one.name() + ": " + name + " at " + tick);
      assertEquals(tick.down() != null && tick.down().contains(name), health.isDown(), one.name());
      if (tick.busy() != null) {
        assertEquals(
            tick.busy().contains(name), health.isEjected() && health.mayLead(), one.name());
      }
      if (tick.successes() != null && tick.successes().contains(name)) {
        health.progressed(now);
      }
      if (tick.roundTripsMs().containsKey(name)) {
        health.probeEnded(tick.roundTripsMs().get(name) * 1_000_000, true);
      }
    }
  }
}
