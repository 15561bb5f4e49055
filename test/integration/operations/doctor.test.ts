import assert from 'node:assert/strict';
import { toWallMs } from '../../../src/base/clock.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { connectGuest, createNode } from '../../../src/index.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { createNodeEnvironment, createOptionSources } from '../../../src/node/node-environment.ts';
import { judgeMachine } from '../../../src/host/operations-service/machine-checks.ts';
import { checkAdvertised, checkSeeds } from '../../../src/features/operations/network-checks.ts';
import { resolveNodeOptions } from '../../../src/node/options/node-options.ts';
import type { Datagrams } from '../../../src/io/transport/datagrams.ts';
import { UdpDatagrams } from '../../../src/io/transport/udp-datagrams.ts';

describe('the doctor', () => {
  it('warns of each weak point of a machine, and of nothing else', () => {
    const good = { filesMax: 1e6, backlogMax: 4096, cpuLimit: undefined, loopDelayMs: 2, year: 2030 };
    const warnings = [
      {},
      { filesMax: 1024 },
      { backlogMax: 128 },
      { cpuLimit: 0.5 },
      { loopDelayMs: 200 },
      { year: 1970 },
    ].map((fault) =>
      [...judgeMachine({ ...good, ...fault })].flatMap(({ check, advice }) => (advice === undefined ? [] : [check])),
    );
    assert.deepEqual(warnings, [[], ['open files'], ['waiting connections'], ['CPU limit'], ['event loop'], ['clock']]);
  });

  for (const [addresses, result] of [
    [['127.0.0.1'], 'ok'],
    [[], 'warning'],
  ] as const) {
    it(`tries UDP to the name that a seed advertises: ${result} with ${addresses.length} addresses`, async () => {
      const node = createNode({ port: 0, seeds: [] });
      await node.start();
      const advertised = node.address.replace('127.0.0.1', 'seed.test');
      const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
      const resolver = { resolveHost: () => Promise.resolve(addresses) };
      const datagrams = new UdpDatagrams({ clock: environment.clock, resolver });
      const connect = async (address: string) => {
        const guest = await connectGuest({ addresses: [address], timeoutMs: 30_000 });
        return Object.assign(guest, { host: { ...guest.host, address: advertised } });
      };
      const findings = await checkSeeds({ ...environment, datagrams, connect }, [node.address]);
      const expected = [`UDP to ${node.address} ok`, `UDP to ${advertised} ${result}`];
      await node.stop();
      assert.deepEqual(
        findings.filter(({ check }) => check.startsWith('UDP')).map((one) => `${one.check} ${one.result}`),
        expected,
      );
    });
  }

  for (const [host, addresses, expected] of [
    ['0.0.0.0', ['fd00::1', '10.0.0.1'], /^ok .*10\.0\.0\.1/],
    ['::', ['fd00::1'], /^ok /],
    ['127.0.0.1', ['127.0.0.1'], /^ok /],
    ['0.0.0.0', undefined, /^warning .*not found/],
    ['0.0.0.0', ['fd00::1'], /^warning .*does not listen/],
    ['10.0.0.1', ['10.0.0.2'], /^warning .*does not listen/],
    ['0.0.0.0', ['127.0.1.1'], /^warning .*only this machine/],
  ] as const) {
    it(`checks the node's advertised name with the addresses ${String(addresses)}, for a node on ${host}`, async () => {
      const resolveHost = () => (addresses ? Promise.resolve(addresses) : Promise.reject(new Error('not found')));
      const own = { advertise: 'own.test:7700', host, machineHosts: ['10.0.0.1', '10.0.0.2', 'fd00::1'] };
      const [finding] = await checkAdvertised({ resolveHost }, own);
      assert.match(`${finding?.result} ${finding?.text}`, expected);
      assert.deepEqual(await checkAdvertised({ resolveHost }, { ...own, advertise: '10.9.9.9:7700' }), []);
    });
  }

  it('does not blame a firewall for an error response from a node, and runs the other checks', async () => {
    const node = createNode({ port: 0, seeds: [] });
    await node.start();
    const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
    const connect = async (address: string) => {
      const guest = await connectGuest({ addresses: [address], timeoutMs: 30_000 });
      const invoke = guest.invoke.bind(guest);
      guest.invoke = (service, method, ...rest) =>
        method === 'condition'
          ? Promise.reject(new ClusterError('handler-failed', 'broken'))
          : invoke(service, method, ...rest);
      return guest;
    };
    const findings = await checkSeeds({ ...environment, connect }, [node.address]);
    await node.stop();
    assert.deepEqual(
      findings.map(({ check, result }) => `${check.split(' ')[0]} ${result}`),
      ['TCP ok', 'clock failed', 'UDP ok', 'versions ok'],
    );
    assert.deepEqual([findings[1]?.text, findings[1]?.advice], ['broken', 'see the log of that node']);
  });

  for (const [code, advice] of [
    ['unavailable', /firewall/],
    ['unauthorized', /SCALEBUS_KEY/],
    ['incompatible', /log of that node/],
  ] as const) {
    it(`gives specific advice for a connection that fails with ${code}`, async () => {
      const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
      const connect = () => Promise.reject(new ClusterError(code, 'no link'));
      const [finding] = await checkSeeds({ ...environment, connect }, ['127.0.0.1:7700']);
      assert.match(finding?.advice ?? '', advice);
    });
  }

  it('finds a wrong clock, and a firewall that drops UDP', async () => {
    const node = createNode({ port: 0, seeds: [] });
    await node.start();
    const datagrams: Datagrams = {
      bind: async (local) => ({
        local,
        send: () => undefined,
        listen: () => undefined,
        close: () => Promise.resolve(),
      }),
    };
    const deps = {
      ...createNodeEnvironment({}, resolveNodeOptions({}, createOptionSources())),
      clock: Object.assign(new NodeClock(), { machineMs: () => toWallMs(Date.now() + 3_600_000) }),
      datagrams,
      connect: (address: string) => connectGuest({ addresses: [address], timeoutMs: 30_000 }),
    };
    const findings = await checkSeeds(deps, [node.address]);
    await node.stop();
    assert.deepEqual(
      findings.map(({ check, result }) => `${check.split(' ')[0]} ${result}`),
      ['TCP ok', 'clock warning', 'UDP failed', 'versions ok'],
    );
  });
});
