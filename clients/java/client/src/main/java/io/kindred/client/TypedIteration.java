package io.kindred.client;

import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.Queue;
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
  private final Runnable close;

  /** Decodes the items of a source, and skips those for which {@code decode} returns empty. */
  <S> TypedIteration(ResumedIteration<?, S> source, Function<S, Optional<T>> decode) {
    this.open = () -> new Decoded<>(source.iterator(), decode);
    this.close = source::close;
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
    return StreamSupport.stream(spliterator(), false).onClose(close);
  }

  /** Cancels any in-flight call. If another thread is waiting for an item, its iteration ends. */
  @Override
  public void close() {
    close.run();
  }

  private static final class Decoded<S, T> implements Iterator<T> {
    /** Beyond this number of postponed exceptions, the oldest one is thrown. */
    private static final int UNREADABLE_MAX = 1000;

    private final Queue<KindredException> unreadable = new ArrayDeque<>();
    private final Iterator<S> source;
    private final Function<S, Optional<T>> decode;
    private Optional<T> next = Optional.empty();

    Decoded(Iterator<S> source, Function<S, Optional<T>> decode) {
      this.source = source;
      this.decode = decode;
    }

    @Override
    public boolean hasNext() {
      while (next.isEmpty() && unreadable.size() < UNREADABLE_MAX && source.hasNext()) {
        try {
          next = decode.apply(source.next());
        } catch (DecodeException | ConflictException e) {
          unreadable.add(e);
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
      return item;
    }
  }
}
