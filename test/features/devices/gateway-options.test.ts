import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { createMqttGateway } from '../../../src/features/broker/mqtt-gateway.ts';
import { startRules } from '../../../src/features/rules/node-rules.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('options of gateways and rules', () => {
  let node: ClusterNode;

  before(async () => {
    const cluster = new SimCluster(6, ['n1']);
    node = await cluster.settle(cluster.start('n1'), 20_000);
  });

  const wrong: readonly (readonly [options: unknown, message: RegExp])[] = [
    ['127.0.0.1:1883', /the options of createMqttGateway: give an object/],
    [
      { authentcate: () => undefined },
      /createMqttGateway takes no option authentcate; did you mean authenticate\? Or give listen, /,
    ],
    [{ authenticate: 'ada' }, /option authenticate: give a function, not 'ada'/],
    [{ listen: '0.0.0.0:1883', insecure: 'false' }, /option insecure: give true or false, not 'false'/],
    [{ listen: 1883 }, /option listen: give host:port, such as '127\.0\.0\.1:1883', not 1883/],
    [{ listen: '1883' }, /option listen is "1883": give host:port/],
    [{ listen: 'host:port' }, /option listen is "host:port": give host:port/],
    [{ clientsMax: '5' }, /option clientsMax: give an integer of at least 1, not '5'/],
    [{ clientsMax: Number.NaN }, /option clientsMax: .*, not NaN/],
    [{ commandTimeoutMs: 0 }, /option commandTimeoutMs: .*, not 0/],
    [
      { acknowledge: 'deliverd' },
      /option acknowledge: give one of accepted, written, delivered, handled, not 'deliverd'/,
    ],
    [{ protocol: {} }, /option protocol: give a device protocol with name, decode, .*, not an object/],
  ];
  for (const [options, message] of wrong) {
    it(`are refused: ${JSON.stringify(options)}`, () => {
      assert.throws(() => createMqttGateway(node, options as object), isRefusal(message));
    });
  }

  it('keep their defaults when they are undefined', () => {
    const open = { listen: '0.0.0.0:1883', insecure: undefined };
    assert.throws(() => createMqttGateway(node, open), { code: 'insecure-address' });
    assert.equal(createMqttGateway(node, { listen: undefined, clientsMax: undefined }).address, '127.0.0.1:1883');
  });

  it('of rules are checked too', async () => {
    for (const [options, message] of [
      [{ drainMS: 5 }, /startRules takes no option drainMS; did you mean drainMs\? Or give keysMax, concurrency,/],
      [{ queueMax: '5' }, /option queueMax: give an integer of at least 1, not '5'/],
      [{ drainMs: -1 }, /option drainMs: give a time, with a unit .*, not -1/],
    ] as const) {
      await assert.rejects(startRules(node, [], options as object), isRefusal(message));
    }
  });
});

function isRefusal(message: RegExp): (error: unknown) => boolean {
  return (error) => error instanceof ClusterError && error.code === 'invalid-options' && message.test(error.message);
}
