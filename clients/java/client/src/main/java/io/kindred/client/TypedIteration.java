package io.kindred.client;

import com.google.protobuf.ByteString;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.Queue;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * A {@link Scan} or {@link Watch} whose items are decoded. It sends no request until you iterate
 * over it. Close it unless you read it to the end.
 *
 * <p>If some values can't be decoded or resolved, a scan's iterator returns the other items first.
 * It then throws an exception for each of those values, and you can continue after each one. A
 * watch yields {@link TypedEvent.Unreadable} instead.
 *
 * @param <T> the item type
 */
public final class TypedIteration<T> implements Iterable<T>, AutoCloseable {

  private final Supplier<Iterator<T>> open;
  private final ResumedIteration<?, ?> source;

  /** The position before an item that has been decoded but not yet returned, or null. */
  private ByteString held;

  /** Decodes the items of a source, and skips those for which {@code decode} returns empty. */
  <S> TypedIteration(ResumedIteration<?, S> source, Function<S, Optional<T>> decode) {
    this.open = () -> new Decoded<>(source.iterator(), decode);
    this.source = source;
  }

  /**
   * Closes the previous iteration, if any, and resumes where it stopped.
   *
   * @return an iterator that is not thread-safe and whose {@code hasNext} blocks
   */
  @Override
  public Iterator<T> iterator() {
    return open.get();
  }

  /**
   * Returns the items as a stream.
   *
   * @return a sequential stream; closing it closes this iteration
   */
  public Stream<T> stream() {
    return StreamSupport.stream(spliterator(), false).onClose(this::close);
  }

  /** Cancels any in-flight call. If another thread is waiting for an item, its iteration ends. */
  @Override
  public void close() {
    source.close();
  }

  /**
   * Returns a token that resumes a listing after the last item that you have received.
   *
   * @return a token for {@link ListOptions#from}
   */
  public String resumeToken() {
    return ResumeToken.text(held == null ? source.position() : held);
  }

  /**
   * Sets the listener of a watch. See {@link Watch#onConnectionChange}. A listing never calls it.
   *
   * @param listener receives the error when the watch loses its node, and nothing when it has one
   *     again
   * @return this iteration
   */
  public TypedIteration<T> onConnectionChange(Consumer<Optional<KindredException>> listener) {
    if (source instanceof Watch watch) {
      watch.onConnectionChange(listener);
    }
    return this;
  }

  /**
   * Returns when a watch lost its node. See {@link Watch#disconnectedSince}.
   *
   * @return the time, or empty if the watch is connected or this is a listing
   */
  public Optional<Instant> disconnectedSince() {
    return source instanceof Watch watch ? watch.disconnectedSince() : Optional.empty();
  }

  private final class Decoded<S> implements Iterator<T> {
    /** Beyond this number of postponed exceptions, the oldest one is thrown. */
    private static final int UNREADABLE_MAX = 1000;

    private final Queue<KindredException> unreadable = new ArrayDeque<>();
    private final Iterator<S> items;
    private final Function<S, Optional<T>> decode;
    private Optional<T> next = Optional.empty();

    Decoded(Iterator<S> items, Function<S, Optional<T>> decode) {
      this.items = items;
      this.decode = decode;
    }

    @Override
    public boolean hasNext() {
      while (next.isEmpty() && unreadable.size() < UNREADABLE_MAX && items.hasNext()) {
        ByteString before = source.position();
        try {
          next = decode.apply(items.next());
          held = next.isPresent() ? before : null;
        } catch (DecodeException | ConflictException e) {
          unreadable.add(e);
        } catch (KindredException e) {
          close();
          throw e;
        }
      }
      if (next.isEmpty() && !unreadable.isEmpty()) {
        throw unreadable.remove();
      }
      return next.isPresent();
    }

    @Override
    public T next() {
      if (!hasNext()) {
        throw new NoSuchElementException();
      }
      T item = next.orElseThrow();
      next = Optional.empty();
      held = null;
      return item;
    }
  }
}
