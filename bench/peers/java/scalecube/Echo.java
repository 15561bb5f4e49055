import io.scalecube.net.Address;
import io.scalecube.services.Microservices;
import io.scalecube.services.ServiceCall;
import io.scalecube.services.ServiceEndpoint;
import io.scalecube.services.ServiceMethodDefinition;
import io.scalecube.services.ServiceReference;
import io.scalecube.services.ServiceRegistration;
import io.scalecube.services.annotations.Service;
import io.scalecube.services.annotations.ServiceMethod;
import io.scalecube.services.transport.jackson.JacksonCodec;
import io.scalecube.services.transport.rsocket.RSocketClientTransportFactory;
import io.scalecube.services.transport.rsocket.RSocketServerTransportFactory;
import io.scalecube.services.transport.rsocket.RSocketServiceTransport;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import reactor.core.publisher.Mono;

/** An echo with ScaleCube services. Without arguments it is the server and prints its port. With a port it is the client. */
public final class Echo {
  @Service("echo")
  public interface EchoService {
    @ServiceMethod
    Mono<byte[]> echo(byte[] value);
  }

  public static void main(String[] args) throws Exception {
    if (args.length == 0) serve();
    else call(Integer.parseInt(args[0]));
    System.exit(0);
  }

  private static RSocketServiceTransport transport() {
    return new RSocketServiceTransport()
        .headersCodec(new JacksonCodec())
        .serverTransportFactory(RSocketServerTransportFactory.tcp())
        .clientTransportFactory(RSocketClientTransportFactory.tcp());
  }

  private static void serve() throws Exception {
    EchoService service = Mono::just;
    Microservices node = Microservices.builder().transport(Echo::transport).services(service).startAwait();
    System.out.println(node.serviceAddress().port());
    System.in.read();
  }

  /** A fixed route saves the lookup in the service registry for each call. */
  private static void call(int port) throws Exception {
    var endpoint = ServiceEndpoint.builder().id("server").address(Address.create("127.0.0.1", port)).build();
    var registration = new ServiceRegistration("echo", Map.of(), List.of());
    var route = Optional.of(new ServiceReference(new ServiceMethodDefinition("echo"), registration, endpoint));
    var call = new ServiceCall().transport(transport().start().clientTransport()).router((registry, request) -> route);
    EchoLoop.runCommands(call.api(EchoService.class)::echo);
  }
}
