import assert from 'node:assert/strict';
import { lastValueFrom } from 'rxjs';
import { type ClusterError, mayHaveRun } from '../../../../src/base/errors.ts';
import { call, channel, defineService, oneWay, stream } from '../../../../src/cluster/rpc/contract.ts';
import { satisfiesVersion } from '../../../../src/cluster/rpc/machine/versions.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import type { ServiceRegistration } from '../../../../src/cluster/rpc/rpc-manager.ts';
import type { RpcOptions } from '../../../../src/cluster/rpc/rpc-options.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const shop = (version: string) =>
  defineService('shop', {
    version,
    methods: { get: call<void, string>(), list: stream<void, string>(), echo: channel(), note: oneWay() },
  });

function serve(rpc: NodeRpc, version: string): ServiceRegistration {
  return rpc.register(shop(version), {
    get: () => version,
    list: () => [version],
    echo: (items) => items,
    note: () => undefined,
  });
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
    const settle = <T>(work: Promise<T>): Promise<T> => simulator.settle(work, 20_000);

    async function start(options: RpcOptions = {}): Promise<void> {
      simulator = new Simulator({ seed: 1 });
      cluster = new MemoryRpc(simulator, simulator.random);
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
    });

    const incompatible = { code: 'incompatible', message: /1\.0\.0 is served, 1\.1\.0 is.*deploy the server before/ };
    const ways: Readonly<Record<string, () => Promise<unknown>>> = {
      call: () => caller.client(shop('1.1.0')).get(),
      stream: () => Array.fromAsync(caller.client(shop('1.1.0')).list()),
      channel: () => Array.fromAsync(caller.client(shop('1.1.0')).echo([1])),
      'one-way call': () => caller.client(shop('1.1.0')).note(),
      'call by name with a version': () => caller.invoke('shop', 'get', undefined, { version: '1.1.0' }),
      'stream by name with a version': () =>
        Array.fromAsync(caller.invokeStream('shop', 'list', undefined, { version: '1.1.0' })),
      wait: () => caller.whenAvailable(shop('1.1.0')),
    };
    for (const [way, make] of Object.entries(ways)) {
      it(`fail a ${way} while only older servers run, on this node or another`, async () => {
        await start();
        await addServer('old', '1.0.0');
        await assert.rejects(settle(make()), incompatible);
        serve(caller, '1.0.0');
        await assert.rejects(settle(make()), incompatible);
        await assert.rejects(settle(make()), (error: ClusterError) => !mayHaveRun(error));
        assert.deepEqual(caller.instances(shop('1.1.0')), []);
        await addServer('new', '1.1.0');
        await settle(make());
      });
    }

    it('fail a call that names an old node, and report the old nodes that `callAll` has missed', async () => {
      await start({ strictVersions: true });
      await addServer('old', '1.0.0');
      await addServer('new', '1.1.0');
      await assert.rejects(settle(caller.client(shop('1.1.0')).get(undefined, { node: 'old' })), incompatible);
      const results = await settle(caller.callAll(shop('1.1.0'), 'get', undefined));
      assert.deepEqual(
        results.map((one) => (one.kind === 'value' ? one.value : one.error.code)),
        ['incompatible', '1.1.0'],
      );
      assert.equal(await settle(caller.invoke('shop', 'get', undefined, { node: 'old' })), '1.0.0');
    });

    it('do not fall back to an old server while the link to the new one is down', async () => {
      await start({ retry: { attempts: 1 } });
      await addServer('old', '1.0.0');
      await addServer('new', '1.1.0');
      cluster.hub.drop('caller', 'new');
      await assert.rejects(settle(caller.client(shop('1.1.0')).get()), (error: ClusterError) => !mayHaveRun(error));
    });

    it('let built-in services of two releases call each other in both directions', async () => {
      await start();
      const builtIn = (version: string) =>
        defineService('scalebus.sample', { version, methods: { get: call<void, string>() } });
      const { rpc: older } = await cluster.add('older');
      older.register(builtIn('1.0.0'), { get: () => 'older' });
      caller.register(builtIn('1.3.0'), { get: () => 'newer' });
      await simulator.runAsync(100);
      assert.equal(await settle(caller.client(builtIn('1.3.0')).get(undefined, { node: 'older' })), 'older');
      assert.equal(await settle(older.client(builtIn('1.0.0')).get(undefined, { node: 'caller' })), 'newer');
      assert.equal(caller.instances(builtIn('1.3.0')).length, 2);
    });
  });
});
