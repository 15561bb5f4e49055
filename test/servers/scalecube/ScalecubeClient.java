import io.scalecube.services.ServiceCall;
import io.scalecube.services.annotations.Service;
import io.scalecube.services.annotations.ServiceMethod;
import io.scalecube.services.exceptions.ServiceException;
import io.scalecube.services.transport.jackson.JacksonCodec;
import io.scalecube.services.transport.rsocket.RSocketClientTransportFactory;
import io.scalecube.services.transport.rsocket.RSocketServiceTransport;
import java.util.function.Supplier;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/**
 * Calls a node and prints the outcomes. The arguments are the port, a token, and the password of the account billing.
 * Each version of ScaleCube has its own class Connect.
 */
public final class ScalecubeClient {
  public record Order(String item, int count) {}

  @Service("orders")
  public interface Orders {
    @ServiceMethod
    Mono<Order> twice(Order order);

    @ServiceMethod
    Flux<Order> split(Order order);

    @ServiceMethod
    Flux<Order> twiceEach(Flux<Order> orders);

    @ServiceMethod
    Mono<Void> note(Order order);

    @ServiceMethod
    Mono<Order> findNothing();

    @ServiceMethod
    Mono<String> caller();
  }

  @Service("unknown")
  public interface Unknown {
    @ServiceMethod
    Mono<String> read();
  }

  public static void main(String[] args) {
    int port = Integer.parseInt(args[0]);
    RSocketServiceTransport websocket = new RSocketServiceTransport();
    RSocketServiceTransport tcp = websocket.clientTransportFactory(RSocketClientTransportFactory.tcp());
    callAll(Connect.withPassword(websocket, port, "billing", args[2]));
    callAll(Connect.withPassword(tcp, port, "billing", args[2]));
    callAll(Connect.withPassword(tcp.headersCodec(new JacksonCodec()), port, "billing", args[2]));
    print(() -> Connect.withToken(websocket, port, args[1]).api(Orders.class).caller().block());
    print(() -> Connect.withPassword(websocket, port, "billing", "wrong").api(Orders.class).caller().block());
    System.exit(0);
  }

  private static void callAll(ServiceCall call) {
    Orders orders = call.api(Orders.class);
    print(() -> orders.twice(new Order("x".repeat(300_000), 1)).block().item().length());
    print(() -> orders.twice(tea(2)).block());
    print(() -> orders.split(tea(1000)).limitRate(7).count().block());
    print(() -> orders.twiceEach(Flux.range(1, 1000).map(ScalecubeClient::tea)).blockLast());
    print(() -> orders.note(tea(3)).block());
    print(() -> orders.findNothing().block());
    print(() -> orders.caller().block());
    print(() -> orders.twice(tea(-1)).block());
    print(() -> orders.split(tea(-1)).blockLast());
    print(() -> orders.twiceEach(Flux.just(tea(1), tea(0)).concatWith(Flux.never())).blockLast());
    print(() -> call.api(Unknown.class).read().block());
  }

  private static Order tea(int count) {
    return new Order("tea", count);
  }

  private static void print(Supplier<Object> outcome) {
    try {
      System.out.println(outcome.get());
    } catch (RuntimeException error) {
      String code = error instanceof ServiceException known ? " " + known.errorCode() : "";
      System.out.println(error.getClass().getSimpleName() + code + " " + error.getMessage());
    }
  }
}
