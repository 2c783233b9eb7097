package io.kindred.client;

import java.util.Optional;

/**
 * The result of {@link KindredClient#remove}.
 *
 * @param write the result that a plain delete has
 * @param existed whether the key had a value, or empty if the node didn't read the key
 * @param previous the state that the delete replaced, with {@link DeleteFlag#RETURN_PREVIOUS}
 */
public record DeleteResult(
    WriteResult write, Optional<Boolean> existed, Optional<GetResult> previous) {}
