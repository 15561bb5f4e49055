import io.netty.buffer.ByteBufUtil;
import io.rsocket.RSocket;
import io.rsocket.SocketAcceptor;
import io.rsocket.core.RSocketConnector;
import io.rsocket.core.RSocketServer;
import io.rsocket.frame.decoder.PayloadDecoder;
import io.rsocket.transport.netty.client.TcpClientTransport;
import io.rsocket.transport.netty.server.TcpServerTransport;
import io.rsocket.util.ByteBufPayload;
import reactor.core.publisher.Mono;

/** An echo with rsocket-java. Without arguments it is the server and prints its port. With a port it is the client. */
public final class Echo {
  public static void main(String[] args) throws Exception {
    if (args.length == 0) serve();
    else call(Integer.parseInt(args[0]));
    System.exit(0);
  }

  private static void serve() throws Exception {
    var server =
        RSocketServer.create(SocketAcceptor.forRequestResponse(Mono::just))
            .payloadDecoder(PayloadDecoder.ZERO_COPY)
            .bindNow(TcpServerTransport.create("127.0.0.1", 0));
    System.out.println(server.address().getPort());
    System.in.read();
  }

  private static void call(int port) throws Exception {
    RSocket socket =
        RSocketConnector.create()
            .payloadDecoder(PayloadDecoder.ZERO_COPY)
            .connect(TcpClientTransport.create("127.0.0.1", port))
            .block();
    EchoLoop.runCommands(
        value ->
            socket
                .requestResponse(ByteBufPayload.create(value))
                .map(
                    answer -> {
                      byte[] bytes = ByteBufUtil.getBytes(answer.data());
                      answer.release();
                      return bytes;
                    }));
  }
}
