package io.kindred.testee;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import io.grpc.Status;
import io.kindred.client.DeleteFlag;
import io.kindred.client.DeleteResult;
import io.kindred.client.Expiry;
import io.kindred.client.GetResult;
import io.kindred.client.Key;
import io.kindred.client.KeyLocation;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredClientBuilder;
import io.kindred.client.KindredException;
import io.kindred.client.KindredPipeline;
import io.kindred.client.KindredSession;
import io.kindred.client.Mutation;
import io.kindred.client.ReadOptions;
import io.kindred.client.RequestId;
import io.kindred.client.Resolvers;
import io.kindred.client.Update;
import io.kindred.client.UpdateOptions;
import io.kindred.client.UpdateResult;
import io.kindred.client.Value;
import io.kindred.client.WriteOutcome;
import io.kindred.client.WriteResult;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Executes requests with the client, as an application would. */
final class Operations {

  private final Map<String, KindredClient> clients = new ConcurrentHashMap<>();
  private final Map<String, KindredSession> sessions = new ConcurrentHashMap<>();
  private final Map<String, KindredPipeline> pipelines = new ConcurrentHashMap<>();
  private final Map<String, RecordedMirror> mirrors = new ConcurrentHashMap<>();
  private final Locks locks = new Locks();
  private final Iterations iterations = new Iterations();
  private final Map<String, Adder> adders = new ConcurrentHashMap<>();
  private final Map<String, Integer> inFlight = new ConcurrentHashMap<>();

  void close() {
    clients.values().forEach(KindredClient::close);
  }

  JsonObject run(JsonObject request) {
    String op = Json.text(request, "op");
    return switch (op) {
      case "hello" -> hello();
      case "connect" -> connect(request);
      case "close" -> {
        clients.remove(Json.text(request, "client")).close();
        yield new JsonObject();
      }
      case "get" -> Results.get(get(request));
      case "put" ->
          Json.flag(request, "returnPrevious") ? getAndPut(request) : Results.write(put(request));
      case "delete" -> delete(request);
      case "touch" -> touch(request);
      case "history" -> Histories.history(client(request), request);
      case "revert" -> Histories.revert(client(request), request);
      case "revertPrefix" -> Histories.revertPrefix(client(request), request);
      case "burst" -> burst(request);
      case "mirror" -> {
        mirrors.put(Json.text(request, "mirror"), RecordedMirror.load(client(request), request));
        yield new JsonObject();
      }
      case "mirrored" -> mirrors.get(Json.text(request, "mirror")).read(request);
      case "groups" -> Iterations.groups(client(request), request);
      case "connected" -> iterations.connected(request);
      case "batchGet" -> batchGet(request);
      case "batchWrite" -> batchWrite(request);
      case "writeOutcome" -> writeOutcome(request);
      case "update" -> Results.update(update(request));
      case "compareAndSet" ->
          Results.conditional(
              Arguments.when(client(request), request)
                  .put(Arguments.key(request), Arguments.value(request)));
      case "compareAndDelete" ->
          Results.conditional(
              Arguments.when(client(request), request).delete(Arguments.key(request)));
      case "lock" -> locks.acquire(client(request), request);
      case "unlock", "held", "lost", "attach" -> locks.run(op, request);
      case "transact" -> Transactions.transact(client(request), locks.named(request), request);
      case "getTogether" -> Transactions.getTogether(client(request), request);
      case "merge" -> Merges.run(client(request), request);
      case "beginAdding" -> {
        Adder adder = new Adder(client(request), Arguments.key(request));
        adders.put(Json.text(request, "adder"), adder);
        adder.begin(request.get("inProgress").getAsInt());
        yield new JsonObject();
      }
      case "endAdding" -> adders.get(Json.text(request, "adder")).end();
      case "session" -> {
        sessions.put(Json.text(request, "session"), client(request).session());
        yield new JsonObject();
      }
      case "pipeline" -> pipeline(request);
      case "pipelined" -> pipelined(request);
      case "closePipeline" -> {
        pipelines.remove(Json.text(request, "pipeline")).close();
        yield new JsonObject();
      }
      case "placement" -> placement(request);
      case "discovery" -> {
        JsonObject json = new JsonObject();
        json.addProperty("problem", client(request).discoveryProblem().orElse(""));
        yield json;
      }
      case "scan" -> iterations.scan(client(request), request);
      case "watch" -> iterations.watch(client(request), request);
      case "holdWatches" -> Iterations.hold(client(request), request);
      case "ensureBucket" -> Buckets.ensure(client(request), request);
      case "typed" -> Buckets.typed(client(request), request);
      case "take" -> iterations.take(request);
      case "leave" -> {
        if (!request.has("mirror")) {
          yield iterations.leave(request);
        }
        mirrors.get(Json.text(request, "mirror")).mirror().close();
        yield new JsonObject();
      }
      case "deletePrefix", "deleteRange" -> Buckets.deletePrefix(client(request), request);
      case "count" -> Iterations.count(client(request), request);
      default -> throw new UnsupportedOperationException("unknown op " + op);
    };
  }

  private static JsonObject hello() {
    JsonObject json = new JsonObject();
    json.addProperty("language", "java");
    json.addProperty("version", "0.9.0");
    json.add("features", new JsonArray());
    return json;
  }

  private JsonObject connect(JsonObject request) {
    String name = Json.text(request, "client");
    KindredClientBuilder builder = KindredClient.builder();
    Json.field(request, "url").ifPresent(url -> builder.url(url.getAsString()));
    Json.field(request, "endpoints").ifPresent(all -> builder.endpoints(Json.texts(all)));
    Arguments.read(request).ifPresent(builder::defaultRead);
    Arguments.write(request).ifPresent(builder::defaultWrite);
    Json.field(request, "timeoutMs")
        .ifPresent(limit -> builder.timeout(Duration.ofMillis(limit.getAsLong())));
    Json.field(request, "attempts").ifPresent(number -> builder.attempts(number.getAsInt()));
    Json.field(request, "directRouting")
        .ifPresent(enabled -> builder.directRouting(enabled.getAsBoolean()));
    Json.field(request, "inFlight").ifPresent(number -> inFlight.put(name, number.getAsInt()));
    secure(builder);
    clients.put(name, builder.build());
    return new JsonObject();
  }

  /** Enables TLS if the environment variables name certificate files. */
  private static void secure(KindredClientBuilder builder) {
    String authority = System.getenv("KINDRED_CA");
    if (authority == null) {
      return;
    }
    try {
      builder.tls(
          Path.of(authority),
          Path.of(System.getenv("KINDRED_CERT")),
          Path.of(System.getenv("KINDRED_KEY")));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private KindredClient client(JsonObject request) {
    KindredClient client = clients.get(Json.text(request, "client"));
    if (client == null) {
      throw new UnsupportedOperationException("unknown client " + Json.text(request, "client"));
    }
    return client;
  }

  private Optional<KindredSession> session(JsonObject request) {
    return Json.field(request, "session").map(JsonElement::getAsString).map(sessions::get);
  }

  private GetResult get(JsonObject request) {
    Key key = Arguments.key(request);
    Optional<ReadOptions> read = Arguments.read(request);
    if (read.isEmpty()) {
      return session(request)
          .map(session -> session.get(key))
          .orElseGet(() -> client(request).get(key));
    }
    return session(request)
        .map(session -> session.get(key, read.get()))
        .orElseGet(() -> client(request).get(key, read.get()));
  }

  private WriteResult put(JsonObject request) {
    Key key = Arguments.key(request);
    Value value = Arguments.value(request);
    return session(request)
        .map(session -> session.put(key, value, Arguments.put(request)))
        .orElseGet(() -> client(request).put(key, value, Arguments.put(request)));
  }

  private JsonObject getAndPut(JsonObject request) {
    var put =
        client(request)
            .getAndPut(Arguments.key(request), Arguments.value(request), Arguments.put(request));
    JsonObject json = Results.write(put.result());
    json.add("previous", Results.get(put.value()));
    return json;
  }

  private JsonObject delete(JsonObject request) {
    Key key = Arguments.key(request);
    Optional<KindredSession> session = session(request);
    if (session.isPresent()) {
      return Results.write(session.get().delete(key, Arguments.delete(request)));
    }
    DeleteFlag[] flags =
        Stream.of(DeleteFlag.values())
            .filter(
                flag -> Json.flag(request, flag == DeleteFlag.PURGE ? "purge" : "returnPrevious"))
            .toArray(DeleteFlag[]::new);
    DeleteResult result = client(request).remove(key, Arguments.delete(request), flags);
    JsonObject json = Results.write(result.write());
    result.existed().ifPresent(existed -> json.addProperty("existed", existed));
    result.previous().ifPresent(previous -> json.add("previous", Results.get(previous)));
    return json;
  }

  private JsonObject touch(JsonObject request) {
    Key key = Arguments.key(request);
    Expiry expiry = Arguments.expiry(request).orElseThrow();
    if (!Json.flag(request, "returnValue")) {
      return Results.touch(client(request).touch(key, expiry, Arguments.touch(request)));
    }
    var touched = client(request).getAndTouch(key, expiry, Arguments.touch(request));
    JsonObject json = Results.touch(touched.result());
    json.add("current", Results.get(touched.value()));
    return json;
  }

  private JsonObject burst(JsonObject request) {
    Value value = Value.of(new byte[request.get("valueBytes").getAsInt()]);
    String prefix = Json.content(request, "prefix").toUtf8();
    List<CompletableFuture<WriteResult>> puts =
        IntStream.range(0, request.get("count").getAsInt())
            .mapToObj(
                at ->
                    client(request)
                        .async()
                        .put(Key.of(Json.text(request, "bucket"), prefix + at), value))
            .toList();
    List<WriteOutcome> outcomes =
        puts.stream()
            .map(
                put ->
                    put.handle(
                            (done, error) ->
                                error == null
                                    ? WriteOutcome.NONE
                                    : ((KindredException) error).outcome())
                        .join())
            .toList();
    JsonObject json = new JsonObject();
    json.addProperty("succeeded", Collections.frequency(outcomes, WriteOutcome.NONE));
    json.addProperty("notApplied", Collections.frequency(outcomes, WriteOutcome.NOT_APPLIED));
    json.addProperty("unknown", Collections.frequency(outcomes, WriteOutcome.UNKNOWN));
    return json;
  }

  private JsonObject batchGet(JsonObject request) {
    List<Key> keys = Json.objects(request, "keys").stream().map(Arguments::key).toList();
    KindredClient client = client(request);
    return Results.batch(
        Arguments.read(request)
            .map(read -> client.batchGet(keys, read))
            .orElseGet(() -> client.batchGet(keys)),
        Results::get);
  }

  private JsonObject batchWrite(JsonObject request) {
    List<Mutation> mutations =
        Json.objects(request, "mutations").stream().map(Arguments::mutation).toList();
    KindredClient client = client(request);
    return Results.batch(
        Arguments.write(request)
            .map(write -> client.batchWrite(mutations, write))
            .orElseGet(() -> client.batchWrite(mutations)),
        Results::write);
  }

  private JsonObject writeOutcome(JsonObject request) {
    Key key = Arguments.key(request);
    RequestId id = RequestId.copyOf(Json.bytes(request.get("requestId")));
    KindredClient client = client(request);
    return Results.writeState(
        Arguments.read(request)
            .map(read -> client.writeOutcome(key, id, read))
            .orElseGet(() -> client.writeOutcome(key, id)));
  }

  private UpdateResult update(JsonObject request) {
    UpdateOptions defaults = UpdateOptions.DEFAULT;
    UpdateOptions options =
        new UpdateOptions(
            switch (Json.text(request, "resolver")) {
              case "union" -> Optional.of(JsonSets.UNION);
              case "lastWriter" -> Optional.of(Resolvers.lastWriter());
              default -> Optional.empty();
            },
            Arguments.read(request),
            Arguments.write(request),
            Arguments.expiry(request),
            defaults.attemptsMax());
    Key key = Arguments.key(request);
    Update.Step step =
        pausingOnce(
            step(request.getAsJsonObject("fn")),
            Json.field(request, "pauseMs").map(JsonElement::getAsLong).orElse(0L));
    return session(request)
        .map(session -> session.update(key, step, options))
        .orElseGet(() -> client(request).update(key, step, options));
  }

  private static Update.Step pausingOnce(Update.Step step, long millis) {
    AtomicLong pause = new AtomicLong(millis);
    return current -> {
      try {
        TimeUnit.MILLISECONDS.sleep(pause.getAndSet(0));
      } catch (InterruptedException e) {
        throw Status.CANCELLED.withCause(e).asRuntimeException();
      }
      return step.apply(current);
    };
  }

  private static Update.Step step(JsonObject fn) {
    if (fn.has("append")) {
      String text = fn.get("append").getAsString();
      return current -> Update.put(Value.of(current.map(Value::text).orElse("") + text));
    }
    if (fn.has("add")) {
      String item = fn.get("add").getAsString();
      return current -> {
        TreeSet<String> items = new TreeSet<>(current.map(JsonSets::decode).orElse(List.of()));
        items.add(item);
        return Update.put(JsonSets.encode(items));
      };
    }
    return current -> Update.keep();
  }

  private JsonObject pipeline(JsonObject request) {
    Optional<Integer> limit =
        Json.field(request, "inFlight")
            .map(JsonElement::getAsInt)
            .or(() -> Optional.ofNullable(inFlight.get(Json.text(request, "client"))));
    KindredClient client = client(request);
    pipelines.put(
        Json.text(request, "pipeline"), limit.map(client::pipeline).orElseGet(client::pipeline));
    return new JsonObject();
  }

  private JsonObject pipelined(JsonObject request) {
    KindredPipeline pipeline = pipelines.get(Json.text(request, "pipeline"));
    List<CompletableFuture<JsonObject>> futures =
        Json.objects(request, "operations").stream()
            .map(operation -> pipelined(pipeline, operation))
            .toList();
    JsonArray results = new JsonArray();
    for (CompletableFuture<JsonObject> future : futures) {
      results.add(result(future));
    }
    JsonObject json = new JsonObject();
    json.add("results", results);
    return json;
  }

  private static CompletableFuture<JsonObject> pipelined(
      KindredPipeline pipeline, JsonObject operation) {
    if (operation.has("get")) {
      JsonObject get = operation.getAsJsonObject("get");
      return Arguments.read(get)
          .map(read -> pipeline.get(Arguments.key(get), read))
          .orElseGet(() -> pipeline.get(Arguments.key(get)))
          .thenApply(Results::get);
    }
    if (operation.has("put")) {
      JsonObject put = operation.getAsJsonObject("put");
      return pipeline
          .put(Arguments.key(put), Arguments.value(put), Arguments.put(put))
          .thenApply(Results::write);
    }
    if (operation.has("delete")) {
      JsonObject delete = operation.getAsJsonObject("delete");
      return pipeline
          .delete(Arguments.key(delete), Arguments.delete(delete))
          .thenApply(Results::write);
    }
    JsonObject touch = operation.getAsJsonObject("touch");
    return pipeline
        .touch(Arguments.key(touch), Arguments.expiry(touch).orElseThrow(), Arguments.touch(touch))
        .thenApply(Results::touch);
  }

  private static JsonObject result(CompletableFuture<JsonObject> future) {
    JsonObject json = new JsonObject();
    try {
      json.add("ok", future.get());
    } catch (ExecutionException e) {
      if (!(e.getCause() instanceof KindredException error)) {
        throw new IllegalStateException(e.getCause());
      }
      json.add("error", Failures.error(error));
    } catch (InterruptedException e) {
      throw Status.CANCELLED.withCause(e).asRuntimeException();
    }
    return json;
  }

  private JsonObject placement(JsonObject request) {
    KindredClient client = client(request);
    List<KeyLocation> places =
        Json.objects(request, "keys").stream().map(Arguments::key).map(client::locate).toList();
    JsonObject json = new JsonObject();
    json.add("homes", Json.array(places, place -> Json.array(place.homes(), Operations::text)));
    json.add("tokens", Json.array(places, place -> text(place.tokenHex())));
    return json;
  }

  private static JsonElement text(String text) {
    return new JsonPrimitive(text);
  }
}
