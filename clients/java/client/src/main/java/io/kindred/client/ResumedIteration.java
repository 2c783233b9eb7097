package io.kindred.client;

import com.google.protobuf.ByteString;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Optional;

/**
 * The base class of scans and watches, which iterate over a resumable stream.
 *
 * @param <R> the stream's message type
 * @param <T> the item type
 */
abstract class ResumedIteration<R, T> implements Iterable<T>, AutoCloseable {

  private volatile Optional<ResumedStream<R>> stream = Optional.empty();

  /** Opens a stream that resumes after what was passed to {@link #used} or {@link #received}. */
  abstract ResumedStream<R> open();

  /** Returns the token that resumes the iteration. */
  abstract ByteString position();

  abstract List<T> itemsOf(R message);

  /** Called when the caller receives the item at this position of the message. */
  void received(R message, int position) {}

  /** Called after the caller has consumed every item in the message. */
  abstract void used(R message);

  /** Returns true if there are no more messages. */
  abstract boolean isOver();

  /**
   * Closes the previous iteration, if any, and resumes where it stopped.
   *
   * @return an iterator that is not thread-safe and whose {@code hasNext} blocks
   */
  @Override
  public final Iterator<T> iterator() {
    close();
    ResumedStream<R> opened = open();
    stream = Optional.of(opened);
    return new Items(opened);
  }

  /** Cancels any in-flight call. If another thread is waiting for an item, its iteration ends. */
  @Override
  public final void close() {
    stream.ifPresent(ResumedStream::close);
  }

  private final class Items implements Iterator<T> {
    private final ResumedStream<R> messages;
    private Optional<R> message = Optional.empty();
    private Iterator<T> items = Collections.emptyIterator();
    private int position;

    Items(ResumedStream<R> messages) {
      this.messages = messages;
    }

    @Override
    public boolean hasNext() {
      while (!items.hasNext()) {
        // Mark a message as consumed only after the caller has taken all its items.
        message.ifPresent(ResumedIteration.this::used);
        // Clear the message before anything can throw, so that it isn't consumed twice.
        message = Optional.empty();
        if (!isOver()) {
          message = messages.next();
        }
        if (message.isEmpty()) {
          messages.close();
          return false;
        }
        try {
          items = itemsOf(message.get()).iterator();
        } catch (KindredException e) {
          message = Optional.empty();
          messages.close();
          throw e;
        }
        position = 0;
      }
      return true;
    }

    @Override
    public T next() {
      if (!hasNext()) {
        throw new NoSuchElementException();
      }
      received(message.orElseThrow(), position++);
      return items.next();
    }
  }
}
