import static java.nio.charset.StandardCharsets.UTF_8;

import io.netty.channel.Channel;
import io.netty.channel.ChannelHandlerContext;
import java.io.*;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import org.apache.rocketmq.common.BrokerConfig;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.compression.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.common.sysflag.*;
import org.apache.rocketmq.remoting.netty.*;
import org.apache.rocketmq.remoting.protocol.*;
import org.apache.rocketmq.remoting.protocol.body.*;
import org.apache.rocketmq.remoting.protocol.header.*;
import org.apache.rocketmq.remoting.protocol.header.namesrv.GetRouteInfoRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.*;
import org.apache.rocketmq.remoting.protocol.route.*;
import org.apache.rocketmq.store.*;
import org.apache.rocketmq.store.config.MessageStoreConfig;
import org.apache.rocketmq.store.stats.BrokerStatsManager;

/**
 * A name server and one broker for tests. The network layer, the headers, the bodies, the compression and the message store are Apache's. Only the
 * steps between them are ours. Arguments: a folder and two ports. Each line of the input is a command, and gets one line as its answer.
 */
public class StandIn implements NettyRequestProcessor {
  static final String BROKER = "broker-a";
  static final InetSocketAddress HOST = new InetSocketAddress("127.0.0.1", 1);

  final ConcurrentMap<String, TopicConfig> topics = new ConcurrentHashMap<>();
  final Map<String, Map<Channel, String>> groups = new ConcurrentHashMap<>();
  final Map<String, String> locks = new ConcurrentHashMap<>();
  /** A kill loses them, as a real broker loses those of the last seconds. */
  final Map<String, Long> offsets = new ConcurrentHashMap<>();
  final ScheduledExecutorService worker = Executors.newSingleThreadScheduledExecutor();
  final DefaultMessageStore store;
  final NettyRemotingServer broker;
  final int brokerPort;
  volatile String failing;

  public static void main(String[] args) {
    PrintStream answers = new PrintStream(new FileOutputStream(FileDescriptor.out), true, UTF_8);
    // The log of the libraries.
    System.setOut(new PrintStream(OutputStream.nullOutputStream()));
    try {
      StandIn server = new StandIn(args[0], Integer.parseInt(args[1]), Integer.parseInt(args[2]));
      answers.println("ready");
      BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
      for (String line; (line = input.readLine()) != null; ) answers.println(server.obey(line.split("\t", -1)));
    } catch (Throwable error) {
      error.printStackTrace();
    }
    Runtime.getRuntime().halt(0);
  }

  StandIn(String folder, int namePort, int brokerPort) throws Exception {
    MessageStoreConfig config = new MessageStoreConfig();
    config.setStorePathRootDir(folder);
    config.setMappedFileSizeCommitLog(16 << 20);
    config.setMappedFileSizeConsumeQueue(1_000_000);
    config.setMessageIndexEnable(false);
    config.setEnableCompaction(false);
    config.setTimerWheelEnable(false);
    config.setHaListenPort(0);
    config.setMaxMessageSize(128 * 1024);
    store = new DefaultMessageStore(config, new BrokerStatsManager("test", false), (a, b, c, d, e, f, g) -> {}, new BrokerConfig(), topics);
    if (!store.load()) throw new IOException("the store does not load");
    store.start();
    this.brokerPort = brokerPort;
    broker = listen(brokerPort);
    listen(namePort);
  }

  NettyRemotingServer listen(int port) {
    NettyServerConfig config = new NettyServerConfig();
    config.setBindAddress("127.0.0.1");
    config.setListenPort(port);
    config.setServerSelectorThreads(1);
    config.setServerWorkerThreads(1);
    NettyRemotingServer server = new NettyRemotingServer(config);
    server.registerDefaultProcessor(this, worker);
    server.start();
    return server;
  }

  String obey(String[] words) throws Exception {
    switch (words[0]) {
      case "topic" -> topics.put(words[1], new TopicConfig(words[1], Integer.parseInt(words[2]), Integer.parseInt(words[2]), 6));
      case "fail" -> failing = words.length > 1 ? words[1] : null;
      case "put" -> {
        for (int at = 4; at < words.length; at++) put(words[1], words[2], words[3], words[at].getBytes(UTF_8));
      }
      case "read" -> {
        return RemotingSerializable.toJson(read(words[1]), false);
      }
      default -> throw new IllegalArgumentException(words[0]);
    }
    return "null";
  }

  /** Stores a message as a producer in Java sends it. */
  void put(String topic, String codec, String tag, byte[] body) throws IOException {
    MessageExtBrokerInner message = new MessageExtBrokerInner();
    message.setBody(body);
    if (!codec.isEmpty()) {
      CompressionType type = CompressionType.of(codec);
      message.setBody(CompressorFactory.getCompressor(type).compress(body, 5));
      message.setSysFlag(MessageSysFlag.COMPRESSED_FLAG | type.getCompressionFlag());
    }
    message.setTopic(topic);
    message.setKeys("from-java");
    if (!tag.isEmpty()) message.setTags(tag);
    message.putUserProperty("codec", codec.isEmpty() ? "none" : codec);
    if (!store(message).isOk()) throw new IOException("the store refuses a message");
  }

  List<Map<String, Object>> read(String topic) throws InterruptedException {
    while (store.dispatchBehindBytes() > 0) Thread.sleep(1);
    List<Map<String, Object>> all = new ArrayList<>();
    for (int queue = 0; queue < topics.get(topic).getReadQueueNums(); queue++) {
      for (long offset = 0; offset < maxOffset(topic, queue); ) {
        GetMessageResult result = store.getMessage("check", topic, queue, offset, 32, null);
        offset = result.getNextBeginOffset();
        for (MessageExt message : MessageDecoder.decodes(ByteBuffer.wrap(bytesOf(result)))) {
          all.add(Map.of("queue", queue, "properties", message.getProperties(), "body", new String(message.getBody(), UTF_8)));
        }
      }
    }
    return all;
  }

  @Override
  public boolean rejectRequest() {
    return false;
  }

  @Override
  public RemotingCommand processRequest(ChannelHandlerContext context, RemotingCommand request) throws Exception {
    boolean isBroker = ((InetSocketAddress) context.channel().localAddress()).getPort() == brokerPort;
    if (isBroker == (request.getCode() == RequestCode.GET_ROUTEINFO_BY_TOPIC)) return answer(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, "not supported");
    if (!isBroker) return route(request.decodeCommandCustomHeader(GetRouteInfoRequestHeader.class).getTopic());
    if (!isSigned(request)) return answer(ResponseCode.NO_PERMISSION, "check signature failed.");
    RemotingCommand answer = answer(ResponseCode.SUCCESS, null);
    switch (request.getCode()) {
      case RequestCode.SEND_MESSAGE_V2, RequestCode.SEND_BATCH_MESSAGE -> answer = send(request);
      case RequestCode.PULL_MESSAGE -> answer = pull(context.channel(), request);
      case RequestCode.HEART_BEAT -> {
        HeartbeatData heartbeat = HeartbeatData.decode(request.getBody(), HeartbeatData.class);
        for (ConsumerData consumer : heartbeat.getConsumerDataSet()) join(consumer.getGroupName(), context.channel(), heartbeat.getClientID());
      }
      case RequestCode.UNREGISTER_CLIENT -> leave(request.decodeCommandCustomHeader(UnregisterClientRequestHeader.class).getConsumerGroup(), context.channel());
      case RequestCode.GET_CONSUMER_LIST_BY_GROUP -> {
        String group = request.decodeCommandCustomHeader(GetConsumerListByGroupRequestHeader.class).getConsumerGroup();
        GetConsumerListByGroupResponseBody body = new GetConsumerListByGroupResponseBody();
        body.setConsumerIdList(new ArrayList<>(groups.get(group).values()));
        answer.setBody(body.encode());
      }
      case RequestCode.LOCK_BATCH_MQ -> {
        LockBatchRequestBody wanted = LockBatchRequestBody.decode(request.getBody(), LockBatchRequestBody.class);
        LockBatchResponseBody body = new LockBatchResponseBody();
        for (MessageQueue queue : wanted.getMqSet()) {
          if (locks.computeIfAbsent(wanted.getConsumerGroup() + queue, key -> wanted.getClientId()).equals(wanted.getClientId())) body.getLockOKMQSet().add(queue);
        }
        answer.setBody(body.encode());
      }
      case RequestCode.UNLOCK_BATCH_MQ -> {
        UnlockBatchRequestBody given = UnlockBatchRequestBody.decode(request.getBody(), UnlockBatchRequestBody.class);
        for (MessageQueue queue : given.getMqSet()) locks.remove(given.getConsumerGroup() + queue, given.getClientId());
      }
      case RequestCode.QUERY_CONSUMER_OFFSET -> {
        QueryConsumerOffsetRequestHeader header = request.decodeCommandCustomHeader(QueryConsumerOffsetRequestHeader.class);
        Long offset = offsets.get(placeOf(header.getConsumerGroup(), header.getTopic(), header.getQueueId()));
        if (offset == null) return answer(ResponseCode.QUERY_NOT_FOUND, "no offset");
        answer.addExtField("offset", offset.toString());
      }
      case RequestCode.UPDATE_CONSUMER_OFFSET -> {
        UpdateConsumerOffsetRequestHeader header = request.decodeCommandCustomHeader(UpdateConsumerOffsetRequestHeader.class);
        offsets.put(placeOf(header.getConsumerGroup(), header.getTopic(), header.getQueueId()), header.getCommitOffset());
      }
      case RequestCode.GET_MAX_OFFSET -> {
        GetMaxOffsetRequestHeader header = request.decodeCommandCustomHeader(GetMaxOffsetRequestHeader.class);
        answer.addExtField("offset", String.valueOf(maxOffset(header.getTopic(), header.getQueueId())));
      }
      default -> answer = answer(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, "not supported");
    }
    return answer;
  }

  /** The route has numbers as keys without quotes, as version 4 writes it. */
  RemotingCommand route(String topic) {
    if (!topics.containsKey(topic)) return answer(ResponseCode.TOPIC_NOT_EXIST, "no route");
    QueueData queues = new QueueData();
    queues.setBrokerName(BROKER);
    queues.setPerm(6);
    queues.setReadQueueNums(topics.get(topic).getReadQueueNums());
    queues.setWriteQueueNums(topics.get(topic).getWriteQueueNums());
    TopicRouteData route = new TopicRouteData();
    route.setQueueDatas(List.of(queues));
    route.setBrokerDatas(List.of(new BrokerData("test", BROKER, new HashMap<>(Map.of(0L, "127.0.0.1:" + brokerPort)))));
    RemotingCommand answer = answer(ResponseCode.SUCCESS, null);
    answer.setBody(route.encode());
    return answer;
  }

  static boolean isSigned(RemotingCommand request) throws Exception {
    SortedMap<String, String> fields = new TreeMap<>(request.getExtFields());
    String signature = fields.remove("Signature");
    Mac mac = Mac.getInstance("HmacSHA1");
    mac.init(new SecretKeySpec("secret".getBytes(UTF_8), "HmacSHA1"));
    mac.update(String.join("", fields.values()).getBytes(UTF_8));
    mac.update(request.getBody());
    return "plant".equals(fields.get("AccessKey")) && Base64.getEncoder().encodeToString(mac.doFinal()).equals(signature);
  }

  RemotingCommand send(RemotingCommand request) throws Exception {
    SendMessageRequestHeader header = SendMessageRequestHeader.parseRequestHeader(request);
    String failing = this.failing;
    if (failing != null && new String(request.getBody(), UTF_8).contains(failing)) return answer(ResponseCode.SYSTEM_ERROR, "the plugin has failed");
    MessageExtBrokerInner message = header.isBatch() ? new MessageExtBatch() : new MessageExtBrokerInner();
    message.setTopic(header.getTopic());
    message.setQueueId(header.getQueueId());
    message.setSysFlag(header.getSysFlag());
    message.setBornTimestamp(header.getBornTimestamp());
    message.setBody(request.getBody());
    MessageAccessor.setProperties(message, MessageDecoder.string2messageProperties(header.getProperties()));
    PutMessageResult result = store(message);
    if (result.getPutMessageStatus() == PutMessageStatus.MESSAGE_ILLEGAL) return answer(ResponseCode.MESSAGE_ILLEGAL, "above the length limit");
    return answer(result.isOk() ? ResponseCode.SUCCESS : ResponseCode.SYSTEM_ERROR, result.getPutMessageStatus().name());
  }

  PutMessageResult store(MessageExtBrokerInner message) {
    message.setBornHost(HOST);
    message.setStoreHost(HOST);
    message.setPropertiesString(MessageDecoder.messageProperties2String(message.getProperties()));
    return message instanceof MessageExtBatch batch ? store.asyncPutMessages(batch).join() : store.asyncPutMessage(message).join();
  }

  /** It filters nothing, as if all tags had the same hash. */
  RemotingCommand pull(Channel channel, RemotingCommand request) throws Exception {
    PullMessageRequestHeader header = request.decodeCommandCustomHeader(PullMessageRequestHeader.class);
    if (PullSysFlag.hasCommitOffsetFlag(header.getSysFlag())) {
      offsets.put(placeOf(header.getConsumerGroup(), header.getTopic(), header.getQueueId()), header.getCommitOffset());
    }
    answerPull(channel, request.getOpaque(), header, System.currentTimeMillis() + header.getSuspendTimeoutMillis());
    return null;
  }

  void answerPull(Channel channel, int id, PullMessageRequestHeader header, long untilMs) {
    GetMessageResult result = store.getMessage(header.getConsumerGroup(), header.getTopic(), header.getQueueId(), header.getQueueOffset(), header.getMaxMsgNums(), null);
    boolean isFound = result.getStatus() == GetMessageStatus.FOUND;
    if (!isFound && channel.isActive() && System.currentTimeMillis() < untilMs) {
      worker.schedule(() -> answerPull(channel, id, header, untilMs), 20, TimeUnit.MILLISECONDS);
      return;
    }
    RemotingCommand answer = answer(isFound ? ResponseCode.SUCCESS : ResponseCode.PULL_NOT_FOUND, null);
    answer.setOpaque(id);
    answer.setBody(bytesOf(result));
    answer.addExtField("nextBeginOffset", String.valueOf(result.getNextBeginOffset()));
    channel.writeAndFlush(answer);
  }

  void join(String group, Channel channel, String client) {
    if (groups.computeIfAbsent(group, name -> new ConcurrentHashMap<>()).put(channel, client) != null) return;
    channel.closeFuture().addListener(closed -> leave(group, channel));
    tellMembers(group);
  }

  void leave(String group, Channel channel) {
    if (groups.get(group).remove(channel) != null) tellMembers(group);
  }

  void tellMembers(String group) {
    NotifyConsumerIdsChangedRequestHeader header = new NotifyConsumerIdsChangedRequestHeader();
    header.setConsumerGroup(group);
    for (Channel member : groups.get(group).keySet()) {
      RemotingCommand notice = RemotingCommand.createRequestCommand(RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, header);
      notice.markOnewayRPC();
      member.writeAndFlush(notice);
    }
  }

  long maxOffset(String topic, int queue) {
    try {
      return store.getMaxOffsetInQueue(topic, queue);
    } catch (Exception error) {
      throw new IllegalStateException(error);
    }
  }

  static byte[] bytesOf(GetMessageResult result) {
    ByteBuffer bytes = ByteBuffer.allocate(result.getBufferTotalSize());
    result.getMessageBufferList().forEach(bytes::put);
    result.release();
    return bytes.array();
  }

  static String placeOf(String group, String topic, int queue) {
    return group + " " + topic + " " + queue;
  }

  static RemotingCommand answer(int code, String remark) {
    return RemotingCommand.createResponseCommand(code, remark);
  }
}
