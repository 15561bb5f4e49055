import { createHmac } from 'node:crypto';
import { promisify } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import definitions from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb.js';
import stubs from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/service_grpc_pb.js';
import services from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/service_pb.js';

const { Code, MessageType, Status, MessageQueue, Broker, Permission } = definitions;
const topicTypes = new Map([
  ['readings', MessageType.FIFO],
  ['plain', MessageType.NORMAL],
  ['delayed', MessageType.DELAY],
]);

/** A stand-in for the proxy of RocketMQ 5, with the topics `readings` (FIFO) and `plain`. A login must have the secret key `secret`. */
export class FakeRocketmq {
  readonly messages: definitions.Message[] = [];
  headerNames: string[] = [];
  isHanging = false;
  /** A body with this text gets the answer of a broker whose own size limit it exceeds. */
  failing: string | undefined;
  port = 0;
  #server: grpc.Server | undefined;

  get records(): { id: string; position: string; key: string; value: unknown }[] {
    return this.messages.map((message) => ({
      id: message.getUserPropertiesMap().get('scalebus-id') ?? '',
      position: message.getUserPropertiesMap().get('scalebus-position') ?? '',
      key: message.getSystemProperties()?.getMessageGroup() ?? '',
      value: JSON.parse(Buffer.from(message.getBody_asU8()).toString()) as unknown,
    }));
  }

  async start(credentials: grpc.ServerCredentials = grpc.ServerCredentials.createInsecure()): Promise<void> {
    const server = (this.#server = new grpc.Server());
    const handlers: Pick<
      stubs.IMessagingServiceServer,
      'queryRoute' | 'sendMessage' | 'telemetry' | 'notifyClientTermination'
    > = {
      queryRoute({ request, metadata }, answer) {
        const type = topicTypes.get(request.getTopic()?.getName() ?? '');
        const code = isAllowed(metadata) ? (type === undefined ? Code.TOPIC_NOT_FOUND : Code.OK) : Code.UNAUTHORIZED;
        const broker = new Broker().setName('a').setEndpoints(request.getEndpoints());
        const queue = new MessageQueue()
          .setTopic(request.getTopic())
          .setBroker(broker)
          .setPermission(Permission.READ_WRITE);
        answer(
          null,
          new services.QueryRouteResponse()
            .setStatus(new Status().setCode(code))
            .setMessageQueuesList(type === undefined ? [] : [queue.setAcceptMessageTypesList([type])]),
        );
      },
      sendMessage: ({ request, metadata }, answer) => {
        const [message] = request.getMessagesList();
        if (this.isHanging || message === undefined) return;
        const status = new Status().setCode(isAllowed(metadata) ? check(message) : Code.UNAUTHORIZED);
        if (this.failing !== undefined && Buffer.from(message.getBody_asU8()).includes(this.failing)) {
          status.setCode(Code.INTERNAL_SERVER_ERROR).setMessage('the message is illegal');
        }
        const response = new services.SendMessageResponse().setStatus(status);
        if (status.getCode() === Code.OK) {
          this.messages.push(message);
          this.headerNames = Object.keys(metadata.getMap()).toSorted();
          response.addEntries(new services.SendResultEntry().setStatus(status));
        }
        answer(null, response);
      },
      telemetry: (call) => void call.resume().on('end', () => call.end()),
      notifyClientTermination: (_, answer) => answer(null, new services.NotifyClientTerminationResponse()),
    };
    server.addService(stubs.MessagingServiceService, handlers);
    this.port = await promisify(server.bindAsync.bind(server))(`127.0.0.1:${this.port}`, credentials);
  }

  kill(): void {
    this.#server?.forceShutdown();
  }
}

function isAllowed(metadata: grpc.Metadata): boolean {
  const [login] = metadata.get('authorization');
  const signature = createHmac('sha1', 'secret')
    .update(metadata.get('x-mq-date-time').join())
    .digest('hex')
    .toUpperCase();
  return (
    login === undefined ||
    login === `MQv2-HMAC-SHA1 Credential=plant, SignedHeaders=x-mq-date-time, Signature=${signature}`
  );
}

function check(message: definitions.Message): definitions.Code {
  const group = message.getSystemProperties()?.getMessageGroup() ?? '';
  if (message.getBody().length > 10_000) return Code.MESSAGE_BODY_TOO_LARGE;
  if (group.length >= 64) return Code.ILLEGAL_MESSAGE_GROUP;
  return topicTypes.get(message.getTopic()?.getName() ?? '') === (group === '' ? MessageType.NORMAL : MessageType.FIFO)
    ? Code.OK
    : Code.MESSAGE_PROPERTY_CONFLICT_WITH_TYPE;
}
