import assert from 'node:assert/strict';
import { HistoryNotes } from '../../../src/features/devices/api/history-notes.ts';
import { NodeHealth } from '../../../src/host/node-health.ts';
import { DataKeys } from '../../../src/host/data-keys.ts';
import { NodeCipher } from '../../../src/io/nodejs/node-cipher.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { GatewayHost } from '../../../src/features/devices/directory/gateway-host.ts';
import { createDirectoryBudget } from '../../../src/features/devices/directory/directory-budget.ts';
import type { BusApi } from '../../../src/cluster/bus/api.ts';

const failWithoutHistory = (): never => assert.fail('no history is on');

/** The real host of a node's gateways, in a cluster whose directory never answers. */
export function createPlainHost(bus: BusApi, clock: Clock, name: string): GatewayHost {
  const node = { bus, clock, logger: silentLogger, self: { name, epoch: 1 }, members: new Map() };
  return new GatewayHost(
    {
      ...node,
      products: { find: () => undefined, changes: 0 },
      random: new SeededRandom(1),
      throttle: createDirectoryBudget(clock),
      count: () => undefined,
      dataKeys: new DataKeys(
        {
          nodeName: 'a',
          secrets: new NodeSecrets(),
          cipher: new NodeCipher(),
          logger: silentLogger,
          health: new NodeHealth(clock),
        },
        [],
      ),
      notes: new HistoryNotes({
        bus: failWithoutHistory,
        durablePublisher: {
          isDurable: false,
          revision: 0,
          awaitList: failWithoutHistory,
          keep: failWithoutHistory,
          keepOutput: failWithoutHistory,
        },
        log: { warn: () => undefined },
        mayRunOnOtherNode: () => false,
      }),
      hold: {},
      uptime: {
        addGateway: () => () => undefined,
        addOverloadCheck: () => () => undefined,
        persist: () => undefined,
        findDelayMs: () => 0,
        findWillDelayMs: () => 0,
        awaitsDevices: () => false,
      },
    },
    { slots: [0], slotOf: () => 0, call: () => new Promise<never>(() => {}) },
    {
      visit: async () => false,
      findHolder: async () => undefined,
      isKnown: async () => false,
      register: async () => true,
    },
  );
}
