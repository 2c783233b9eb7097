package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.inprocess.InProcessChannelBuilder;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class EndpointPoolTest {

  private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
  private final EndpointPool pool =
      new EndpointPool(
          List.of("given"),
          new Connector(InProcessChannelBuilder::forName, Optional.empty(), false, Runnable::run),
          timer);

  @AfterEach
  void close() {
    pool.close();
    timer.shutdownNow();
  }

  @Test
  void closesEndpointsOfNodesThatHaveLeft() {
    Endpoint given = pool.at("given");
    Endpoint stays = pool.at("stays");
    Endpoint leaves = pool.at("leaves");
    pool.retain(Set.of("stays"));
    assertSame(given, pool.at("given"));
    assertSame(stays, pool.at("stays"));
    assertTrue(leaves.channel().isShutdown());
    assertNotSame(leaves, pool.at("leaves"));
  }
}
