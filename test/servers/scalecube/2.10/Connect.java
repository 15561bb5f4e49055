import io.scalecube.net.Address;
import io.scalecube.services.ServiceCall;
import io.scalecube.services.ServiceEndpoint;
import io.scalecube.services.ServiceMethodDefinition;
import io.scalecube.services.ServiceReference;
import io.scalecube.services.ServiceRegistration;
import io.scalecube.services.transport.rsocket.RSocketServiceTransport;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import reactor.core.publisher.Mono;

/** Makes a client of ScaleCube 2.10, whose credentials are a map. It has no router for a fixed address. */
final class Connect {
  static ServiceCall withPassword(RSocketServiceTransport transport, int port, String user, String password) {
    return with(transport, port, Map.of("user", user, "password", password));
  }

  static ServiceCall withToken(RSocketServiceTransport transport, int port, String token) {
    return with(transport, port, Map.of("token", token));
  }

  private static ServiceCall with(RSocketServiceTransport transport, int port, Map<String, String> credentials) {
    var node =
        new ServiceReference(
            new ServiceMethodDefinition("any"),
            new ServiceRegistration("any", Map.of(), List.of()),
            ServiceEndpoint.builder().id("node").address(Address.create("127.0.0.1", port)).build());
    return new ServiceCall()
        .transport(transport.credentialsSupplier(service -> Mono.just(credentials)).start().clientTransport())
        .router((registry, request) -> Optional.of(node));
  }
}
