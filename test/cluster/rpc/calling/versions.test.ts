import assert from 'node:assert/strict';
import { lastValueFrom } from 'rxjs';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import { call, defineService, stream } from '../../../../src/cluster/rpc/contract.ts';
import { satisfiesVersion } from '../../../../src/cluster/rpc/machine/versions.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import type { ServiceRegistration } from '../../../../src/cluster/rpc/rpc-manager.ts';
import type { RpcOptions } from '../../../../src/cluster/rpc/rpc-options.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const shop = (version: string) =>
  defineService('shop', { version, methods: { get: call<void, string>(), list: stream<void, string>() } });

function serve(rpc: NodeRpc, version: string): ServiceRegistration {
  return rpc.register(shop(version), { get: () => version, list: () => [version] });
}

describe('the versions of a contract', () => {
  it('satisfy the earlier ones of their caret range', () => {
    const prereleases = ['alpha', 'alpha.1', 'alpha.beta', 'beta', 'beta.2', 'beta.11', 'rc.1'];
    const ranges = [
      ['0.0.1'],
      ['0.0.2'],
      ['0.1.0', '0.1.1'],
      ['0.2.0'],
      [...prereleases.map((name) => `1.0.0-${name}`), '1.0.0', '1.0.1', '1.9.0', '1.10.0'],
      ['2.0.0'],
    ];
    for (const range of ranges) {
      for (const [index, expected] of range.entries()) {
        const satisfying = ranges.flat().filter((offered) => satisfiesVersion(offered, expected));
        assert.deepEqual(satisfying, range.slice(index), expected);
      }
    }
    assert.ok(satisfiesVersion('1.0.0+a-b', '1.0.0+c'));
  });

  describe('in a deploy', () => {
    let simulator: Simulator;
    let cluster: MemoryRpc;
    let caller: NodeRpc;
    let warnings: (LogFields | undefined)[];
    const settle = <T>(work: Promise<T>): Promise<T> => simulator.settle(work, 20_000);

    async function start(options: RpcOptions = {}): Promise<void> {
      warnings = [];
      simulator = new Simulator({ seed: 1 });
      const logger = { ...silentLogger, warn: (_text: string, fields?: LogFields) => void warnings.push(fields) };
      cluster = new MemoryRpc(simulator, simulator.random, { logger });
      caller = (await cluster.add('caller', options)).rpc;
    }

    async function addServer(name: string, version: string): Promise<ServiceRegistration> {
      const registration = serve((await cluster.add(name)).rpc, version);
      await simulator.runAsync(100);
      return registration;
    }

    /** The versions that respond to twenty calls and twenty streaming calls. */
    async function versionsFor(version: string): Promise<string[]> {
      const client = caller.client(shop(version));
      const calls = Array.from({ length: 20 }, () => [client.get(), lastValueFrom(client.list().toObservable())]);
      return [...new Set(await settle(Promise.all(calls.flat())))].toSorted();
    }

    afterEach(() => cluster.stop());

    it('send a new caller to new servers only, and an old caller to all', async () => {
      await start();
      await addServer('old', '1.0.0');
      await addServer('new', '1.1.0');
      assert.deepEqual([await versionsFor('1.1.0'), await versionsFor('1.0.0')], [['1.1.0'], ['1.0.0', '1.1.0']]);
      serve(caller, '1.0.0');
      assert.deepEqual(await versionsFor('1.1.0'), ['1.1.0'], 'the version counts more than the own node');
      assert.deepEqual(warnings, []);
    });

    it('send it to an old server while there is no other, and name both versions once', async () => {
      await start();
      await addServer('old', '1.0.0');
      const fallback = { service: 'shop', expected: '1.1.0', served: '1.0.0' };
      assert.deepEqual(await versionsFor('1.1.0'), ['1.0.0']);
      assert.deepEqual([warnings, caller.listVersionFallbacks()], [[{ ...fallback, node: 'old' }], [fallback]]);
      const newer = await addServer('new', '1.1.0');
      assert.deepEqual([await versionsFor('1.1.0'), caller.listVersionFallbacks()], [['1.1.0'], []]);
      newer.stop();
      await simulator.runAsync(100);
      assert.deepEqual([await versionsFor('1.1.0'), warnings.length], [['1.0.0'], 2]);
    });

    for (const [how, callOld] of Object.entries({
      'a call that names an old node': () => caller.client(shop('1.1.0')).get(undefined, { node: 'old' }),
      '`callAll`': () => caller.callAll(shop('1.1.0'), 'get', undefined),
    })) {
      it(`warn once of ${how} while a new server is reachable, with a notice until the old one has gone`, async () => {
        await start();
        const old = await addServer('old', '1.0.0');
        await addServer('new', '1.1.0');
        await settle<unknown>(callOld());
        await addServer('other', '1.1.0');
        await settle<unknown>(callOld());
        const fallback = { service: 'shop', expected: '1.1.0', served: '1.0.0' };
        assert.deepEqual([warnings, caller.listVersionFallbacks()], [[{ ...fallback, node: 'old' }], [fallback]]);
        old.stop();
        await simulator.runAsync(100);
        assert.deepEqual(caller.listVersionFallbacks(), []);
      });
    }

    it('end the notice when the link to a new server is back', async () => {
      await start();
      await addServer('old', '1.0.0');
      await addServer('new', '1.1.0');
      cluster.hub.drop('caller', 'new');
      assert.equal(await settle(caller.client(shop('1.1.0')).get()), '1.0.0');
      assert.equal(caller.listVersionFallbacks().length, 1);
      await simulator.runAsync(2000);
      assert.deepEqual(caller.listVersionFallbacks(), []);
    });

    it('refuse that with `strictVersions`, but not for a call by name', async () => {
      await start({ strictVersions: true });
      await addServer('old', '1.0.0');
      await assert.rejects(caller.client(shop('1.1.0')).get(), { code: 'incompatible', message: /1\.0\.0.*1\.1\.0/ });
      await assert.rejects(settle(caller.whenAvailable(shop('1.1.0'))), { code: 'incompatible' });
      assert.deepEqual(caller.instances(shop('1.1.0')), []);
      await addServer('new', '1.1.0');
      assert.deepEqual(await versionsFor('1.1.0'), ['1.1.0']);
      assert.equal(await settle(caller.invoke('shop', 'get', undefined, { node: 'old' })), '1.0.0');
    });
  });
});
