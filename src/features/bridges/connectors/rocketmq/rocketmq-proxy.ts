import { createHmac, randomUUID } from 'node:crypto';
import { isIP } from 'node:net';
import type Definitions from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb.js';
import { within } from '../../../../base/time/waiting.ts';
import type { Peers } from '../../../../io/nodejs/optional-peers.ts';
import type { BridgeContext, BridgeMessage, BridgeServer } from '../../api/bridge.ts';
import { firstHost, headersOf } from '../clients.ts';
import { timeToIsoString } from '../values.ts';
import { GrpcConnection } from './grpc-connection.ts';
import { digest, toMessageId } from './message-id.ts';

/** The message classes of Apache's client. */
export type RocketmqLibraries = Peers['rocketmq'];

/** The result of a call, with a RocketMQ status code. */
export interface RocketmqStatus {
  readonly code: number;
  readonly message: string;
}

const defaultPort = 8081;

/**
 * The two calls that a producer makes to the RocketMQ 5 proxy. The `Producer` of Apache's client is not used, because
 * it cannot be closed while its server is down, accepts no certificate, and gives each retry a new id.
 */
export class RocketmqProxy {
  readonly #libraries: RocketmqLibraries;
  readonly #server: BridgeServer;
  readonly #context: BridgeContext;
  readonly #namespace: string;
  readonly #client: GrpcConnection;
  readonly #clientId = `scalebus@${randomUUID()}`;

  constructor(libraries: RocketmqLibraries, server: BridgeServer, context: BridgeContext, namespace: string) {
    this.#libraries = libraries;
    this.#server = server;
    this.#context = context;
    this.#namespace = namespace;
    this.#client = new GrpcConnection(firstHost(server, defaultPort), server.tls, context.clock);
    context.cancel.listen(() => this.close());
  }

  /** Queries whether a topic exists, and whether it is a FIFO topic. */
  async queryRoute(topic: string): Promise<RocketmqStatus & { readonly isFifo: boolean }> {
    const { Endpoints, Address, AddressScheme, MessageType } = this.#libraries.definitions;
    const { QueryRouteRequest, QueryRouteResponse } = this.#libraries.services;
    const { host, port } = firstHost(this.#server, defaultPort);
    const scheme = { 4: AddressScheme.IPV4, 6: AddressScheme.IPV6 }[isIP(host)] ?? AddressScheme.DOMAIN_NAME;
    const endpoints = new Endpoints().setScheme(scheme).setAddressesList([new Address().setHost(host).setPort(port)]);
    const request = new QueryRouteRequest().setTopic(this.#resource(topic)).setEndpoints(endpoints);
    const response = QueryRouteResponse.deserializeBinary(await this.#call('QueryRoute', request.serializeBinary()));
    const isFifo = response
      .getMessageQueuesList()
      .some((queue) => queue.getAcceptMessageTypesList().includes(MessageType.FIFO));
    return { ...toStatus(response.getStatus()), isFifo };
  }

  /** Sends one message per call, because the proxy ignores the message group in a call with several. */
  async send(
    message: BridgeMessage,
    extra: { readonly tag: string; readonly isFifo: boolean },
  ): Promise<RocketmqStatus> {
    const { Message, SystemProperties, MessageType, Encoding } = this.#libraries.definitions;
    const { SendMessageRequest, SendMessageResponse } = this.#libraries.services;
    // The proxy does not accept a blank key.
    const key = message.key.trim() === '' ? '-' : message.key;
    const system = new SystemProperties()
      .setMessageId(toMessageId(message.id))
      .setKeysList([key])
      .setBodyEncoding(Encoding.IDENTITY);
    system.setMessageType(extra.isFifo ? MessageType.FIFO : MessageType.NORMAL);
    system.setBornTimestamp(this.#libraries.times.Timestamp.fromDate(new Date(message.timeMs)));
    if (extra.isFifo) system.setMessageGroup(toGroup(key));
    if (extra.tag !== '') system.setTag(extra.tag);
    const outgoing = new Message()
      .setTopic(this.#resource(message.topic))
      .setSystemProperties(system)
      .setBody(message.payload);
    for (const [name, value] of headersOf(message, this.#context)) outgoing.getUserPropertiesMap().set(name, value);
    const request = new SendMessageRequest().setMessagesList([outgoing]);
    const response = SendMessageResponse.deserializeBinary(await this.#call('SendMessage', request.serializeBinary()));
    return toStatus(response.getEntriesList()[0]?.getStatus() ?? response.getStatus());
  }

  close(): void {
    this.#client.close();
  }

  #resource(name: string): Definitions.Resource {
    return new this.#libraries.definitions.Resource().setName(name).setResourceNamespace(this.#namespace);
  }

  #call(method: string, request: Uint8Array): Promise<Uint8Array> {
    const path = `/apache.rocketmq.v2.MessagingService/${method}`;
    return within(this.#context.clock, this.#context.sendTimeoutMs, this.#client.call(path, this.#metadata(), request));
  }

  #metadata(): Record<string, string> {
    const { username, password = '' } = this.#server;
    const time = timeToIsoString(this.#context.clock.wallMs()).replaceAll(/[-:]|\.\d+/g, '');
    const metadata = new Map([
      ['user-agent', 'scalebus'],
      ['grpc-timeout', `${Math.ceil(this.#context.sendTimeoutMs)}m`],
    ]);
    metadata.set('x-mq-protocol', 'v2');
    // Apache's Node.js client sends this too, because older proxies do not know its language.
    metadata.set('x-mq-language', 'HTTP');
    metadata.set('x-mq-client-version', '5.0.0');
    metadata.set('x-mq-client-id', this.#clientId);
    metadata.set('x-mq-request-id', randomUUID());
    metadata.set('x-mq-date-time', time);
    if (this.#namespace !== '') metadata.set('x-mq-namespace', this.#namespace);
    if (username !== undefined) {
      const signature = createHmac('sha1', password).update(time).digest('hex').toUpperCase();
      metadata.set(
        'authorization',
        `MQv2-HMAC-SHA1 Credential=${username}, SignedHeaders=x-mq-date-time, Signature=${signature}`,
      );
    }
    return Object.fromEntries(metadata);
  }
}

/** Hashes a long key. The proxy rejects a message group of 64 bytes or more, and many device topics are longer. */
function toGroup(key: string): string {
  return Buffer.byteLength(key) < 64 ? key : digest(key);
}

function toStatus(status: Definitions.Status | undefined): RocketmqStatus {
  return status?.toObject() ?? { code: 0, message: 'an answer without a status' };
}
