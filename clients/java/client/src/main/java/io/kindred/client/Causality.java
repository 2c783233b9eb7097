package io.kindred.client;

/**
 * Determines which versions a write replaces: either a {@link CausalContext} or a {@link
 * BlindWrite} mode. A write with neither uses the bucket's blind write mode.
 */
public sealed interface Causality permits CausalContext, BlindWrite {}
