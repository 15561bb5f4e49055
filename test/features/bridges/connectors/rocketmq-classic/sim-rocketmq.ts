/** Name servers and brokers on simulated machines, for faults of several servers. They share no code with the bridge. */
import { every } from '../../../../../src/base/time/every.ts';
import type { Connection } from '../../../../../src/io/transport/connections.ts';
import type { SimCluster } from '../../../../../src/testing/sim-cluster.ts';

type Fields = Record<string, string>;

interface Call {
  readonly code: number;
  readonly fields: Fields;
  readonly body: Buffer;
  readonly answer: (code: number, more?: { remark?: string; extFields?: Fields }, body?: Uint8Array) => void;
}

/** A message in a queue. */
export interface SimMessage {
  readonly body: Uint8Array;
  readonly properties: string;
  readonly systemFlag?: number;
}

/** A frame with a header of JSON. */
export function toFrame(header: object, body: Uint8Array = Buffer.alloc(0)): Buffer {
  const text = Buffer.from(JSON.stringify(header));
  return Buffer.concat([int(4 + text.length + body.length), int(text.length), text, body]);
}

/** A message as a broker stores it. */
export function toStored({ body, properties, systemFlag = 0 }: SimMessage, offset: number): Buffer {
  const head = Buffer.alloc(80 + (systemFlag & 0x10 ? 12 : 0) + (systemFlag & 0x20 ? 12 : 0));
  head.writeInt32BE(-626_843_481);
  head.writeBigInt64BE(BigInt(offset), 16);
  head.writeInt32BE(systemFlag, 32);
  const text = Buffer.from(properties);
  const rest = Buffer.concat([
    head,
    int(body.length),
    body,
    Buffer.from('\u0001t'),
    int(text.length).subarray(2),
    text,
  ]);
  return Buffer.concat([int(rest.length + 4), rest]);
}

function int(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

class SimServer {
  state: 'running' | 'killed' | 'silent' = 'running';
  readonly name: string;
  readonly #cluster: SimCluster;
  readonly #connections = new Set<Connection>();

  constructor(cluster: SimCluster, name: string) {
    this.name = name;
    this.#cluster = cluster;
  }

  async listen(port: number, serve: (call: Call) => void): Promise<void> {
    await this.#cluster.network.machine(this.name).connections.listen({ host: this.name, port }, (connection) => {
      let rest = Buffer.alloc(0);
      this.#connections.add(connection);
      const onBytes = (bytes: Uint8Array): void => {
        rest = Buffer.concat([rest, bytes]);
        while (this.state === 'running' && rest.length >= 4 && rest.length >= 4 + rest.readInt32BE()) {
          const [end, headerEnd] = [4 + rest.readInt32BE(), 8 + rest.readInt32BE(4)];
          const { code, opaque, extFields: fields } = JSON.parse(rest.toString('utf8', 8, headerEnd));
          const answer: Call['answer'] = (result, more, body) =>
            connection.write(toFrame({ code: result, opaque, flag: 1, ...more }, body));
          serve({ code, fields, body: rest.subarray(headerEnd, end), answer });
          rest = rest.subarray(end);
        }
      };
      connection.listen({ onBytes, onDrain() {}, onClosed: () => void this.#connections.delete(connection) });
    });
  }

  set(state: SimServer['state']): void {
    this.state = state;
    this.#cluster.network.faults.setDialFate(this.name, state === 'killed' ? 'refuse' : 'open');
    if (state !== 'silent') for (const connection of this.#connections) connection.destroy();
  }

  /** Sends a request that needs no answer to all clients. */
  tell(code: number, body = ''): void {
    for (const connection of this.#connections) {
      connection.write(toFrame({ code, opaque: 0, flag: 2 }, Buffer.from(body)));
    }
  }
}

/** A broker on which each topic has two queues. Its maps have `TOPIC/QUEUE` as key. */
export class SimBroker {
  readonly server: SimServer;
  readonly offsets = new Map<string, number>();
  readonly locks = new Map<string, string>();
  readonly members = new Set<string>();
  readonly queues = new Map<string, SimMessage[]>();
  /** The code for a request that writes. */
  judge: (body: string) => number = () => 0;
  readonly #held: Call[] = [];

  constructor(cluster: SimCluster, name: string) {
    this.server = new SimServer(cluster, name);
  }

  put(queue: string, ...messages: readonly SimMessage[]): void {
    this.queues.set(queue, [...(this.queues.get(queue) ?? []), ...messages]);
    for (const call of this.#held.splice(0)) this.#pull(call);
  }

  serve(call: Call): void {
    const { code, fields } = call;
    const queue = `${fields['topic']}/${fields['queueId']}`;
    if (fields['commitOffset'] !== undefined) this.offsets.set(queue, Number(fields['commitOffset']));
    const offset = { 14: this.offsets.get(queue), 30: this.queues.get(queue)?.length ?? 0 }[code];
    if (code === 310 || code === 320) this.#store(call);
    else if (code === 11) this.#pull(call);
    else if (code === 41 || code === 42) this.#lock(call);
    else if (code === 38) call.answer(0, {}, json({ consumerIdList: [...this.members] }));
    else if (offset !== undefined) call.answer(0, { extFields: { offset: String(offset) } });
    else if (code === 14) call.answer(22);
    else this.#greet(call);
  }

  #greet({ code, fields, body, answer }: Call): void {
    const { clientID, consumerDataSet = [] } = code === 34 ? JSON.parse(body.toString()) : {};
    if (consumerDataSet.length > 0) this.members.add(clientID);
    if (code === 35) this.members.delete(fields['clientID'] ?? '');
    answer(0);
  }

  #store({ code, fields, body, answer }: Call): void {
    const result = this.judge(body.toString());
    const messages: SimMessage[] = code === 310 ? [{ body, properties: fields['i'] ?? '' }] : [];
    for (let at = code === 320 ? 0 : body.length; at < body.length; at += body.readInt32BE(at)) {
      const end = at + 20 + body.readInt32BE(at + 16);
      messages.push({
        body: body.subarray(at + 20, end),
        properties: body.toString('utf8', end + 2, at + body.readInt32BE(at)),
      });
    }
    if (result === 0) this.put(`${fields['b']}/${fields['e']}`, ...messages);
    answer(result, { remark: 'the words of the broker' });
  }

  #pull(call: Call): void {
    const { topic, queueId, queueOffset } = call.fields;
    const offset = Number(queueOffset);
    const all = this.queues.get(`${topic}/${queueId}`) ?? [];
    const some = all.slice(offset, offset + 32).map((message, at) => toStored(message, offset + at));
    const extFields = { nextBeginOffset: String(Math.min(all.length, offset + some.length)) };
    if (offset === all.length) this.#held.push(call);
    else call.answer(offset > all.length ? 21 : 0, { extFields }, Buffer.concat(some));
  }

  /** Answers the pulls that wait. */
  endPulls(): void {
    for (const { fields, answer } of this.#held.splice(0)) {
      answer(19, { extFields: { nextBeginOffset: fields['queueOffset'] ?? '' } });
    }
  }

  #lock({ code, body, answer }: Call): void {
    const { clientId, mqSet } = JSON.parse(body.toString()) as {
      clientId: string;
      mqSet: { topic: string; queueId: number }[];
    };
    const lockOKMQSet = mqSet.filter(
      ({ topic, queueId }) => (this.locks.get(`${topic}/${queueId}`) ?? clientId) === clientId,
    );
    for (const { topic, queueId } of lockOKMQSet) {
      if (code === 41) this.locks.set(`${topic}/${queueId}`, clientId);
      else this.locks.delete(`${topic}/${queueId}`);
    }
    answer(0, {}, json({ lockOKMQSet }));
  }
}

/** The name servers `ns1` and `ns2`, and two brokers. */
export class SimRocketmq {
  readonly nameServers: readonly [SimServer, SimServer];
  readonly brokers: readonly [SimBroker, SimBroker];
  readonly topics = new Set(['readings']);
  orderTopicConf: string | undefined;
  readonly #cluster: SimCluster;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.nameServers = [new SimServer(cluster, 'ns1'), new SimServer(cluster, 'ns2')];
    this.brokers = [new SimBroker(cluster, 'broker-a'), new SimBroker(cluster, 'broker-b')];
  }

  async listen(): Promise<void> {
    for (const server of this.nameServers) await server.listen(9876, (call) => this.#route(call));
    for (const broker of this.brokers) {
      await broker.server.listen(10_911, (call) => broker.serve(call));
      every(this.#cluster.simulator, 10_000, () => (broker.server.state === 'running' ? broker.endPulls() : undefined));
    }
  }

  /** A name server notices a killed broker at once, and a silent one only after minutes. */
  #route({ fields, answer }: Call): void {
    const names = this.brokers.filter(({ server }) => server.state !== 'killed').map(({ server }) => server.name);
    const route = {
      orderTopicConf: this.orderTopicConf,
      brokerDatas: names.map((brokerName) => ({ brokerName, brokerAddrs: { 0: `${brokerName}:10911` } })),
      queueDatas: names
        .map((brokerName) => ({ brokerName, perm: 6, readQueueNums: 2, writeQueueNums: 2 }))
        .toReversed(),
    };
    answer(this.topics.has(fields['topic'] ?? '') && names.length > 0 ? 0 : 17, {}, json(route));
  }
}
