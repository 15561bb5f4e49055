import { emptyBytes } from '../../../core/bytes.js';
import { ClusterError } from '../../../core/errors.js';
import type { Message } from '../../../io/mqtt/machine/message.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import type { ClientSummary } from '../machine/slot/commands.js';
import { parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { BrokerCluster } from './broker-cluster.js';
import { type RetainedReader, unansweredError } from './retained-reader.js';
import { answerToCode } from './slot-outbox.js';

/** What an operator can do with the clients and retained messages of the whole cluster. Each method may fail with `unavailable`. */
export class BrokerAdmin {
  readonly #cluster: BrokerCluster;
  readonly #retained: RetainedReader;

  constructor(cluster: BrokerCluster, retained: RetainedReader) {
    this.#cluster = cluster;
    this.#retained = retained;
  }

  /** All sessions, or the one of a client id. They are ordered by slot and then by id, so a list can go on after an id. */
  async *clients(clientId?: string, after = ''): AsyncGenerator<ClientSummary, void> {
    const cluster = this.#cluster;
    const first = after === '' ? 0 : cluster.slotOf(after);
    for (const slot of clientId === undefined ? cluster.allSlots.slice(first) : [cluster.slotOf(clientId)]) {
      const answer = await cluster.outbox.ask([slot], { kind: 'list', clientId });
      if (answer.kind !== 'clients') throw unansweredError();
      const rest = answer.clients.filter((one) => slot !== first || one.clientId > after);
      const found = [rest.filter(({ isStored }) => isStored)];
      // Only the node of its connection knows what a clean session contains.
      const clean = rest.filter(({ isStored }) => !isStored);
      for (const node of new Set(clean.map(({ connection }) => connection.node))) {
        const clients = clean.filter(({ connection }) => connection.node === node);
        const described = (await cluster.peers.ask(node, { kind: 'describe', clients }))?.answers[0];
        found.push(described?.kind === 'clients' ? [...described.clients] : clients);
      }
      yield* found.flat().toSorted((left, right) => (left.clientId < right.clientId ? -1 : 1));
    }
  }

  /** Disconnects a client. Returns false if it has no session. */
  async kick(clientId: string, endsSession: boolean): Promise<boolean> {
    const code = answerToCode(await this.#cluster.ask(clientId, { kind: 'kick', clientId, endsSession }));
    if (code >= 0x80) throw unansweredError();
    return code === codes.success;
  }

  /** The messages of a filter, or those that follow the topic `after` in that list. */
  async *retained(filter: string, after = ''): AsyncGenerator<Message, void> {
    yield* this.#retained.readInOrder(checkFilter(filter), after);
  }

  /** Yields how many messages each step has removed. Subscribers get no message. */
  async *removeRetained(filter: string): AsyncGenerator<number, void> {
    const cluster = this.#cluster;
    if (filter.startsWith('$SYS/')) {
      throw new ClusterError('invalid-topic', 'the broker writes the topics below $SYS itself');
    }
    for await (const page of this.#retained.read(checkFilter(filter), 'operator')) {
      const answers = await Promise.all(
        Array.from(page, ({ topic }) => {
          const message = cluster.toBytes({ topic, payload: emptyBytes, qos: 0, retain: true });
          return cluster.ask(topic, { kind: 'retain', message, job: undefined });
        }),
      );
      if (answers.some((answer) => answerToCode(answer) >= 0x80)) throw unansweredError();
      yield answers.length;
    }
  }
}

function checkFilter(filter: string): string {
  if (parseFilter(filter)?.filter === filter) return filter;
  throw new ClusterError(
    'invalid-topic',
    `${filter.slice(0, 200)} is not an MQTT topic filter; write it like room/+/temperature or room/#`,
  );
}
