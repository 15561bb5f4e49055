import assert from 'node:assert/strict';
import type { Connection } from '../../src/io/transport/connections.ts';
import { createNodeEnvironment, createOptionSources } from '../../src/node/node-environment.ts';
import { type NodeOptions, resolveNodeOptions } from '../../src/node/options/node-options.ts';
import { Opened, tlsFile } from './transport-fixture.ts';

describe('a node that stays awake', () => {
  const opened = new Opened();
  afterEach(async () => opened.close());

  const ways: readonly (readonly [string, NodeOptions])[] = [
    ['TCP', {}],
    ['TLS', { tls: { key: tlsFile('node-a-key.pem'), cert: tlsFile('node-a.pem'), ca: tlsFile('cluster-ca.pem') } }],
  ];
  for (const [way, options] of ways) {
    it(`busy-polls for a response over ${way}, and stops once it has arrived`, async () => {
      const { turns, exchange } = await connect(opened, { ...options, awakeMax: '10ms' });
      await exchange();
      // Nothing else asks for turns on these connections.
      const looks = turns();
      assert.ok(looks > 0);
      await passTurns(20);
      assert.equal(turns(), looks);
    });

    it(`sleeps immediately over ${way} if it is not configured to stay awake`, async () => {
      const { turns, exchange } = await connect(opened, options);
      await exchange();
      // The read asks for the end of its turn, unless it falls into the time slice before it. Waiting for the answer would ask once for every look.
      const asked = turns();
      assert.ok(asked <= 1, `${asked} turns`);
      await passTurns(20);
      assert.equal(turns(), asked);
    });
  }
});

interface Pair {
  /** Callbacks for the end of a turn that were requested since the connection opened. */
  readonly turns: () => number;
  /** Sends a byte and waits until it comes back. */
  readonly exchange: () => Promise<void>;
}

/** A connection to an echo, in the environment of a node with these options. */
async function connect(opened: Opened, given: NodeOptions): Promise<Pair> {
  const environment = createNodeEnvironment(given, resolveNodeOptions(given, createOptionSources()));
  const { clock } = environment;
  let turns = 0;
  const afterTurn = clock.afterTurn.bind(clock);
  clock.afterTurn = (run) => {
    turns += 1;
    afterTurn(run);
  };
  const connections = opened.watch(environment.connections);
  // The echo never stays awake itself: what is counted is the dialling side.
  const plain = { ...given, awakeMax: '0us' };
  const other = createNodeEnvironment(plain, resolveNodeOptions(plain, createOptionSources()));
  const server = await opened
    .watch(other.connections)
    .listen({ host: '127.0.0.1', port: 0 }, (peer) => take(peer, (bytes) => peer.write(bytes.slice())));
  const mine = await connections.dial(server.local, { timeoutMs: 5000 });
  let onAnswer = (): void => undefined;
  take(mine, () => onAnswer());
  turns = 0;
  return {
    turns: () => turns,
    exchange: async () => {
      const answered = new Promise<void>((resolve) => {
        onAnswer = resolve;
      });
      mine.write(Uint8Array.of(1));
      await answered;
    },
  };
}

async function passTurns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) {
    await new Promise((resolve) => {
      setImmediate(resolve);
    });
  }
}

function take(connection: Connection, onBytes: (bytes: Uint8Array) => void): void {
  connection.listen({ onBytes, onDrain: () => undefined, onClosed: () => undefined });
}
