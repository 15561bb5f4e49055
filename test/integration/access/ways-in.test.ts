import assert from 'node:assert/strict';
import { adminAreas } from '../../../src/cluster/access/api.ts';
import type { Action } from '../../../src/cluster/access/grants.ts';
import { operations as ownOperations } from '../../../src/console/operations.ts';
import { toRoutes } from '../../../src/console/route.ts';
import { after as timeAfter } from '../../../src/base/clock.ts';
import { loginField } from '../../../src/features/broker/logins/login-options.ts';
import { transportShapes } from '../../../src/features/devices/listeners/options.ts';
import { loadOperations } from '../../../src/node/all-operations.ts';
import { eventually } from '../process-fixture.ts';
import { browserWay, consoleWay, edgeWay } from './account-ways.ts';
import { certificateWay, gatewayWay, listenerWays } from './device-ways.ts';
import { mqttWays } from './mqtt-ways.ts';
import { addressesByRight, methodsByAccount, methodsWithoutRelay, openAddresses } from './operation-permissions.ts';
import { commandWay, tokenWay } from './token-ways.ts';
import { oidcWays } from './oidc-ways.ts';
import { rsocketWay } from './rsocket-ways.ts';
import { Site } from './site.ts';
import type { Way } from './way.ts';
import { Caller } from '../../../src/node/logins/caller.ts';
import { sessionHandlers } from '../../../src/console/access/session-handlers.ts';
import { readField } from '../../../src/base/errors.ts';

const withPrefix = <T>(prefix: string, rows: Readonly<Record<string, T>>): Record<string, T> =>
  Object.fromEntries(Object.entries(rows).map(([kind, row]) => [`${prefix} ${kind}`, row]));

/** Every way in. A text says why nobody logs in there. The columns are in way.ts. */
const table: Readonly<Record<string, Way | string>> = {
  console: consoleWay,
  'API token': tokenWay,
  'command with a login': commandWay,
  ...withPrefix('OIDC', oidcWays),
  browser: browserWay,
  edge: edgeWay,
  'RSocket client with an account': rsocketWay,
  'RSocket client with only a name': 'it has no permissions to vary; see foreign-accounts.test.ts',
  ...withPrefix('broker login', mqttWays),
  'MQTT gateway': gatewayWay,
  ...withPrefix('listener', listenerWays),
  'listener with certificates': certificateWay,
  'port for files': 'a ticket opens one content until it expires, and gives no right; see features/files/http',
};

/** The compiler asks for each new action here. */
const actions: Record<Action, true> = {
  publish: true,
  subscribe: true,
  receive: true,
  request: true,
  answer: true,
  call: true,
  serve: true,
  follow: true,
  append: true,
  start: true,
  work: true,
  consume: true,
  provide: true,
  join: true,
  view: true,
  manage: true,
  edge: true,
  'edge-publish': true,
  record: true,
  speak: true,
  'take-over': true,
  'mqtt-session': true,
  'mqtt-publish': true,
  'mqtt-subscribe': true,
  'mqtt-read': true,
};

function isAdmitted(admit: () => void): boolean {
  try {
    admit();
    return true;
  } catch (error) {
    assert.equal(readField(error, 'code'), 'unauthorized');
    return false;
  }
}

describe('the entry points', function suite() {
  this.timeout(60_000);
  let site: Site;
  before(async () => {
    site = new Site();
    await site.start();
  });
  after(() => site.stop());

  it('are all in the table, and every permission is tested', () => {
    const [builtIn] = loginField.form.kind === 'either' ? loginField.form.choices : [];
    assert.ok(builtIn?.form.kind === 'union');
    assert.deepEqual(Object.keys(mqttWays).toSorted(), [...Object.keys(builtIn.form.groups), 'hook'].toSorted());
    assert.deepEqual(Object.keys(listenerWays).toSorted(), Object.keys(transportShapes).toSorted());
    const tried = new Set(
      Object.values(table).flatMap((way) => (typeof way === 'string' ? [] : [...way.probes.keys()])),
    );
    assert.deepEqual(
      Object.keys(actions).filter((action) => !tried.has(action)),
      [],
    );
  });

  it('have for each action either a cell or the reason why they have none', () => {
    for (const [name, way] of Object.entries(table)) {
      if (typeof way === 'string') continue;
      assert.deepEqual({ [name]: way.actions.toSorted() }, { [name]: Object.keys(actions).toSorted() });
    }
  });

  it('get no more than one second of clock time in a revocation test', async () => {
    const { clock } = site.node.parts;
    const fired: number[] = [];
    await site.withinSecond(async () => {
      for (const delayMs of [1000, 1001]) {
        clock.setTimer(timeAfter(clock.now(), delayMs), () => void fired.push(delayMs));
      }
      await eventually('the second is over', () => fired.length > 0);
      await site.putAccount(site.nextName(), {});
      assert.deepEqual(fired, [1000]);
    });
  });

  for (const [name, way] of Object.entries(table)) {
    if (typeof way === 'string') continue;
    describe(name, () => {
      for (const [column, probe] of way.probes) {
        it(`enforces ${column}`, async () => assert.deepEqual(await probe(site), [true, false]));
      }
      it('closes within a second after its login is revoked', async () => {
        const { secondsCount } = site;
        await way.revoke(site);
        assert.equal(site.secondsCount, secondsCount + 1);
      });
    });
  }

  describe('the operations', () => {
    it('are all in the table, with their permissions', async () => {
      const routes = toRoutes([...ownOperations, ...(await loadOperations())]);
      const declared = routes.map(({ operation: { http, right } }) => `${http}: ${right?.join(' ') ?? 'by input'}`);
      const listed = Object.entries(addressesByRight).flatMap(([right, all]) => all.map((http) => `${http}: ${right}`));
      assert.deepEqual(declared.toSorted(), listed.toSorted());
      assert.deepEqual([...sessionHandlers.keys()], openAddresses);
    });

    it('are in the table even if they have no HTTP route', async () => {
      const accounts = {
        'without rights': {},
        viewer: { view: ['*'], subscribe: ['/a'] },
        administrator: { manage: ['*'] },
      };
      const input = { patterns: ['/a'], pattern: '/a' };
      const callers: (readonly [string, Caller])[] = [];
      for (const [kind, rights] of Object.entries(accounts)) {
        const name = site.nextName();
        await site.putAccount(name, rights);
        callers.push([kind, new Caller({ name, account: name }, site.node.parts.access)]);
      }
      const declared = (await loadOperations()).flatMap((one) => {
        if (one.kind !== 'operation' || one.wire === undefined || one.http !== undefined) return [];
        const [weakest = 'none'] = callers.find(([, caller]) => isAdmitted(() => one.checkAccess(input, caller))) ?? [];
        return `${one.wire.service.name}/${one.wire.name}: ${weakest}`;
      });
      const listed = Object.entries(methodsByAccount).flatMap(([kind, all]) =>
        all.map((method) => `scalebus.${method}: ${kind}`),
      );
      assert.deepEqual(declared.toSorted(), listed.toSorted());
    });

    it('declare whether a command with a login needs more than the permission', async () => {
      const declared = (await loadOperations()).flatMap((one) =>
        one.kind === 'operation' && one.wire !== undefined && !('relay' in one)
          ? `${one.wire.service.name}/${one.wire.name}`
          : [],
      );
      const listed = Object.entries(methodsWithoutRelay).flatMap(([service, methods]) =>
        methods.split(' ').map((method) => `scalebus.${service}/${method}`),
      );
      assert.deepEqual(declared.toSorted(), listed.toSorted());
    });

    for (const [right, addresses] of Object.entries(addressesByRight)) {
      const [kind, area] = right.split(' ');
      if (right === 'by input') continue;
      it(`admit ${right}, and refuse an account that has everything else`, async () => {
        const name = site.nextName();
        const others = adminAreas.filter((one) => one !== area);
        const wide = { publish: ['/**'], subscribe: ['/**'], request: ['/**'], call: ['*'], follow: ['*'] };
        await site.putAccount(name, { ...wide, manage: others, view: kind === 'manage' ? ['*'] : [] });
        const only = site.nextName();
        await site.putAccount(only, kind === 'manage' ? { manage: [area ?? ''] } : { view: [area ?? ''] });
        const callerOf = (account: string): Caller => new Caller({ name: account, account }, site.node.parts.access);
        const routes = toRoutes([...ownOperations, ...(await loadOperations())]);
        for (const { operation } of routes.filter((route) => addresses.includes(route.operation.http ?? ''))) {
          operation.checkAccess({}, callerOf(only));
          assert.throws(() => operation.checkAccess({}, callerOf(name)), { code: 'unauthorized' }, operation.http);
        }
      });
    }
  });
});
