package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.google.protobuf.ByteString;
import java.util.List;
import org.junit.jupiter.api.Test;

class KeyTest {

  @Test
  void theGroupFollowsTheFirstSlash() {
    Key key = Key.of("b/visits/ann", "k");
    io.kindred.v1.Key message = Requests.key(key);
    assertEquals("b", message.getBucket());
    assertEquals("visits/ann", message.getGroup().toStringUtf8());
    assertEquals("k", message.getGroupKey().toStringUtf8());
    assertEquals(ByteString.EMPTY, message.getKey());
    assertEquals("visits/ann", KeyRange.all("b/visits/ann").toMessage().getGroup().toStringUtf8());
    assertEquals(Key.of("default/g", "k"), Key.of("/g", "k"));
  }

  @Test
  void aNameWithoutAGroupIsTheBucket() {
    // The server rejects the second name.
    for (String name : List.of("b", "b/")) {
      io.kindred.v1.Key message = Requests.key(Key.of(name, "k"));
      assertEquals(name, message.getBucket());
      assertFalse(message.hasGroup() || message.hasGroupKey());
      io.kindred.v1.KeyRange range = KeyRange.all(name).toMessage();
      assertEquals(name, range.getBucket());
      assertEquals(ByteString.EMPTY, range.getGroup());
    }
  }

  @Test
  void keysRoundTripThroughTheProtocol() {
    for (String place : List.of("b", "b/g", "b/visits/ann")) {
      Key key = Key.of(place, "k");
      assertEquals(key, Responses.key(Requests.key(key)));
    }
  }
}
