package io.kindred.testing;

import io.kindred.client.KindredClient;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 5 extension that runs a {@link KindredTestServer}. It passes the server, or its {@link
 * KindredClient}, to any constructor, lifecycle method or test that has a parameter of that type.
 *
 * <p>With {@code @ExtendWith(KindredExtension.class)} on a class, all tests of the class share one
 * server. With the annotation on a test method instead, that test gets its own server.
 */
public final class KindredExtension
    implements BeforeAllCallback, AfterAllCallback, AfterEachCallback, ParameterResolver {

  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(KindredExtension.class);

  /** Creates the extension. JUnit calls this constructor. */
  public KindredExtension() {}

  @Override
  public void beforeAll(ExtensionContext context) {
    server(context);
  }

  @Override
  public void afterAll(ExtensionContext context) {
    stopOwnServer(context);
  }

  @Override
  public void afterEach(ExtensionContext context) {
    stopOwnServer(context);
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    return type == KindredTestServer.class || type == KindredClient.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    KindredTestServer server = server(context);
    return parameter.getParameter().getType() == KindredClient.class ? server.client() : server;
  }

  /** Returns the server of this context or an enclosing one, and starts one if there is none. */
  private static KindredTestServer server(ExtensionContext context) {
    return context
        .getStore(NAMESPACE)
        .getOrComputeIfAbsent(NAMESPACE, key -> KindredTestServer.start(), KindredTestServer.class);
  }

  /** Unlike a lookup, a removal ignores the enclosing contexts. */
  private static void stopOwnServer(ExtensionContext context) {
    KindredTestServer server =
        context.getStore(NAMESPACE).remove(NAMESPACE, KindredTestServer.class);
    if (server != null) {
      server.close();
    }
  }
}
