import io.scalecube.services.Microservices;
import io.scalecube.services.annotations.Service;
import io.scalecube.services.annotations.ServiceMethod;
import io.scalecube.services.transport.jackson.JacksonCodec;
import io.scalecube.services.transport.rsocket.RSocketServerTransportFactory;
import io.scalecube.services.transport.rsocket.RSocketServiceTransport;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Serves one service twice and prints the ports: with ScaleCube's defaults, and with TCP and JSON headers. */
public final class ScalecubeServer {
  public record Order(String item, int count) {}

  @Service("shop")
  public interface Shop {
    @ServiceMethod
    Mono<Order> twice(Order order);

    @ServiceMethod
    Flux<Order> split(Order order);
  }

  public static final class OpenShop implements Shop {
    public Mono<Order> twice(Order order) {
      if (order.count() < 0) throw new IllegalArgumentException("the count is negative");
      return Mono.just(new Order(order.item(), order.count() * 2));
    }

    public Flux<Order> split(Order order) {
      if (order.count() < 0) throw new IllegalArgumentException("the count is negative");
      return Flux.range(1, order.count()).map(number -> new Order(order.item(), number));
    }
  }

  public static void main(String[] args) throws Exception {
    serve(new RSocketServiceTransport());
    serve(
        new RSocketServiceTransport()
            .headersCodec(new JacksonCodec())
            .serverTransportFactory(RSocketServerTransportFactory.tcp()));
    System.in.read();
    System.exit(0);
  }

  private static void serve(RSocketServiceTransport transport) {
    Microservices node = Microservices.builder().transport(() -> transport).services(new OpenShop()).startAwait();
    System.out.println(node.serviceAddress().port());
  }
}
