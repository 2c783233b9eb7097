package io.kindred.client;

import io.kindred.v1.GetResponse;
import io.kindred.v1.MergedValue;
import java.util.Optional;

/**
 * A key and its state. Exactly one of {@code result} and {@code merged} is present.
 *
 * @param key the key
 * @param result the result that {@link KindredClient#get(Key)} would return, with an empty report
 * @param merged the CRDT value, such as a counter or set, as a protocol message
 */
public record KeyState(Key key, Optional<GetResult> result, Optional<MergedValue> merged) {

  static KeyState of(io.kindred.v1.Key key, GetResponse state) {
    Optional<MergedValue> merged =
        state.getVersionsList().stream()
            .filter(io.kindred.v1.Version::hasMerged)
            .map(io.kindred.v1.Version::getMerged)
            .findFirst();
    Optional<GetResult> result =
        merged.isPresent() ? Optional.empty() : Optional.of(Responses.get(state));
    return new KeyState(Responses.key(key), result, merged);
  }
}
