import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { SortedPage } from '../../../base/collections/sorted-pages.ts';
import type { SlotResponse, ClientReport, ClientSummary } from '../machine/slot/commands.ts';
import { parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { type RetainedReader, noResponseError } from './retained-reader.ts';
import { responseToCode } from './slot-outbox.ts';
import { readSorted } from './sorted-lists.ts';

/**
 * Administrative operations on the clients and retained messages of the whole cluster, behind the commands
 * `scalebus client` and `scalebus retained`. The data is partitioned over the brokers by client id or topic, so each
 * method sends requests to the owners, and may fail with `unavailable`.
 */
export class BrokerAdmin {
  readonly #cluster: BrokerCluster;
  readonly #retained: RetainedReader;

  constructor(cluster: BrokerCluster, retained: RetainedReader) {
    this.#cluster = cluster;
    this.#retained = retained;
  }

  /** Yields the sessions after the id `after`, sorted by id. With `clientId`, yields only that one. */
  async *clients(clientId?: string, after = ''): AsyncGenerator<ClientSummary, void> {
    if (clientId !== undefined) {
      const { items } = toClients(await this.#cluster.request(clientId, { kind: 'list', clientId }));
      if (clientId > after) yield* await this.#addSessionDetails(items);
      return;
    }
    const request = { kind: 'sessions', after } as const;
    for await (const page of readSorted(this.#cluster, { request, keyOf: (one) => one.clientId, toPage: toClients })) {
      yield* await this.#addSessionDetails(page);
    }
  }

  /**
   * Collects what the brokers have dropped or refused for a client, oldest first. A broker that does not respond is
   * skipped.
   */
  async reports(clientId: string): Promise<readonly (ClientReport & { readonly node: string })[]> {
    const { peers } = this.#cluster;
    const requests = [peers.self, ...peers.others.keys()].map(async (node) => {
      const response = (await peers.request(node, { kind: 'reports', clientId }))?.answers[0];
      return response?.kind === 'reports' ? response.reports.map((report) => Object.assign({ node }, report)) : [];
    });
    return (await Promise.all(requests)).flat().toSorted((one, other) => one.lastAt - other.lastAt);
  }

  /** Adds the subscriptions and queue sizes of clean sessions, which only the node of each connection knows. */
  async #addSessionDetails(all: readonly ClientSummary[]): Promise<readonly ClientSummary[]> {
    const clean = all.filter(({ isStored }) => !isStored);
    const requests = Array.from(new Set(clean.map(({ connection }) => connection.node)), async (node) => {
      const clients = clean.filter(({ connection }) => connection.node === node);
      const response = (await this.#cluster.peers.request(node, { kind: 'describe', clients }))?.answers[0];
      return response?.kind === 'clients' ? response.clients : [];
    });
    const described = new Map((await Promise.all(requests)).flat().map((client) => [client.clientId, client]));
    return all.map((client) => described.get(client.clientId) ?? client);
  }

  /** Disconnects a client, and with `endsSession` also deletes its session. Returns false if it has no session. */
  async kick(clientId: string, endsSession: boolean): Promise<boolean> {
    const code = responseToCode(await this.#cluster.request(clientId, { kind: 'kick', clientId, endsSession }));
    // Reason codes from 0x80 on are errors.
    if (code >= 0x80) throw noResponseError();
    return code === codes.success;
  }

  /** Yields the retained messages that match a filter, in order, starting after the topic `after`. */
  async *retained(filter: string, after = ''): AsyncGenerator<Message, void> {
    yield* this.#retained.readInOrder(checkFilter(filter), after);
  }

  /**
   * Deletes the retained messages that match a filter, and yields the count for each page. Subscribers are not
   * notified.
   */
  async *removeRetained(filter: string): AsyncGenerator<number, void> {
    const cluster = this.#cluster;
    if (filter.startsWith('$SYS/') && !filter.startsWith('$SYS/broker/connection/')) {
      throw new ClusterError('invalid-topic', 'the broker writes the topics below $SYS itself');
    }
    for await (const page of this.#retained.read(checkFilter(filter), 'operator')) {
      const responses = await Promise.all(
        Array.from(page, ({ topic }) => {
          // In MQTT, a retained message with an empty payload deletes the stored one.
          const message = cluster.toBytes({ topic, payload: emptyBytes, qos: 0, retain: true });
          return cluster.request(topic, { kind: 'retain', message, job: undefined });
        }),
      );
      if (responses.some((response) => responseToCode(response) >= 0x80)) throw noResponseError();
      yield responses.length;
    }
  }
}

function toClients(response: SlotResponse): SortedPage<ClientSummary> {
  if (response.kind === 'clients') return { items: response.clients };
  if (response.kind === 'sessions') return { items: response.clients, next: response.next };
  throw noResponseError();
}

function checkFilter(filter: string): string {
  if (parseFilter(filter)?.filter === filter) return filter;
  throw new ClusterError(
    'invalid-topic',
    `${filter.slice(0, 200)} is not an MQTT topic filter; write it like room/+/temperature or room/#`,
  );
}
