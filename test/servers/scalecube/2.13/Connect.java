import io.scalecube.services.Address;
import io.scalecube.services.ServiceCall;
import io.scalecube.services.routing.StaticAddressRouter;
import io.scalecube.services.transport.rsocket.RSocketServiceTransport;
import java.nio.charset.StandardCharsets;
import reactor.core.publisher.Mono;

/** Makes a client of ScaleCube 2.13, whose credentials are bytes. */
final class Connect {
  static ServiceCall withPassword(RSocketServiceTransport transport, int port, String user, String password) {
    return withToken(transport, port, user + ":" + password);
  }

  static ServiceCall withToken(RSocketServiceTransport transport, int port, String token) {
    byte[] credentials = token.getBytes(StandardCharsets.UTF_8);
    var node = StaticAddressRouter.forService(Address.create("127.0.0.1", port), "node");
    return new ServiceCall()
        .transport(transport.credentialsSupplier((service, role) -> Mono.just(credentials)).start().clientTransport())
        .router(node.secured(true).serviceRole("client").build());
  }
}
