import io.netty.buffer.ByteBuf;
import io.netty.buffer.ByteBufAllocator;
import io.netty.buffer.ByteBufUtil;
import io.rsocket.metadata.AuthMetadataCodec;
import java.util.Scanner;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.messaging.handler.annotation.MessageMapping;
import org.springframework.messaging.rsocket.RSocketRequester;
import org.springframework.stereotype.Controller;
import org.springframework.util.MimeType;
import org.springframework.util.MimeTypeUtils;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** A Spring Boot application. It serves `shop` and prints its port. For each port and token on its input, it calls `shop` there. */
@EnableAutoConfiguration
@Controller
public class SpringShop {
  public record Order(String item, int count) {}

  @MessageMapping("shop.twice")
  Order twice(Order order) {
    if (order.count() < 0) throw new IllegalArgumentException("the count is negative");
    return new Order(order.item(), order.count() * 2);
  }

  @MessageMapping("shop.split")
  Flux<Order> split(Order order) {
    if (order.count() < 0) throw new IllegalArgumentException("the count is negative");
    return Flux.range(1, order.count()).map(number -> new Order(order.item(), number));
  }

  @MessageMapping("shop.twiceEach")
  Flux<Order> twiceEach(Flux<Order> orders) {
    return orders.map(this::twice);
  }

  @MessageMapping("shop.note")
  void note(Order order) {
    System.out.println(order);
  }

  public static void main(String[] args) {
    var context =
        new SpringApplicationBuilder(SpringShop.class)
            .properties("spring.rsocket.server.address=127.0.0.1", "spring.rsocket.server.port=0")
            .properties("spring.main.banner-mode=off", "logging.level.root=off")
            .run();
    System.out.println(context.getEnvironment().getProperty("local.rsocket.server.port"));
    Scanner input = new Scanner(System.in);
    while (input.hasNextInt()) call(context.getBean(RSocketRequester.Builder.class), input.nextInt(), input.next());
    System.exit(0);
  }

  private static void call(RSocketRequester.Builder builder, int port, String token) {
    ByteBuf login = AuthMetadataCodec.encodeBearerMetadata(ByteBufAllocator.DEFAULT, token.toCharArray());
    RSocketRequester node = builder
        .dataMimeType(MimeTypeUtils.APPLICATION_JSON)
        .setupMetadata(ByteBufUtil.getBytes(login), MimeType.valueOf("message/x.rsocket.authentication.v0"))
        .tcp("127.0.0.1", port);
    Order order = new Order("tea", 2);
    print(node.route("shop.twice").data(order).retrieveMono(Order.class));
    print(node.route("shop.split").data(new Order("tea", 1000)).retrieveFlux(Order.class).limitRate(7).count());
    print(node.route("shop.twiceEach").data(Flux.just(order, new Order("jam", 5))).retrieveFlux(Order.class).collectList());
    print(node.route("shop.twice").data(new Order("tea", -1)).retrieveMono(Order.class));
    node.route("shop.note").data(order).send().block();
  }

  private static void print(Mono<?> result) {
    System.out.println(result.map(String::valueOf).onErrorResume(error -> Mono.just(error.getMessage())).block());
  }
}
