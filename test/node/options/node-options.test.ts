import assert from 'node:assert/strict';
import { memberMetadataBytesMax } from '../../../src/base/limits.ts';
import { createNodeEnvironment } from '../../../src/node/node-environment.ts';
import type { TlsOptions } from '../../../src/node/options/core-options.ts';
import { type NodeOptions, resolveNodeOptions } from '../../../src/node/options/node-options.ts';
import { nodeFields } from '../../../src/node/options/node-fields.ts';
import { lan, local, localPortsMax, wan } from '../../../src/cluster/membership/node-profiles.ts';

const key = 'sixteen letters!';
const pem = { key: '-----BEGIN KEY', cert: '-----BEGIN CERTIFICATE', ca: '-----BEGIN CERTIFICATE' };

describe('node options', () => {
  it('can switch off the closing of clients near the heap limit, and keep the heap guard', () => {
    const [usual, off] = [{}, { closeNearHeapLimit: false }].map((given) => createNodeEnvironment({}, resolve(given)));
    assert.deepEqual(
      [typeof usual?.watchHeap, off?.watchHeap, typeof off?.readHeap],
      ['function', undefined, 'function'],
    );
  });

  it('are all optional', () => {
    const options = resolve({});
    assert.equal(options.name, 'node-drawn');
    assert.equal(options.profile.kind, 'local');
    assert.equal(options.host, '127.0.0.1');
    assert.equal(options.ports.length, localPortsMax);
    assert.deepEqual(
      options.seeds,
      options.ports.map((port) => `127.0.0.1:${port}`),
    );
    assert.deepEqual(
      [options.joinRequired, options.joinTimeoutMs, options.label, options.linksMax, options.drainMs],
      [false, 300, 'scalebus', 200, 5000],
    );
    assert.equal(options.awakeMaxUs, 0);
    assert.deepEqual(
      [options.key, options.tls, options.metadata, options.advertise],
      [undefined, undefined, undefined, undefined],
    );
  });

  it('accept awakeMax with a unit', () => {
    const given = [{ awakeMax: '500us' }, { awakeMax: '0.5ms' }];
    for (const options of given) assert.equal(resolve(options).awakeMaxUs, 500);
  });

  it('use only a given port, and the join timeout of the profile', () => {
    assert.deepEqual(resolve({ port: 0 }).ports, [0]);
    assert.deepEqual(resolve({ port: 65_535 }).ports, [65_535]);
    assert.equal(resolve({ profile: lan(), key }).joinTimeoutMs, 3000);
    assert.equal(resolve({ profile: wan(), key }).joinTimeoutMs, 10_000);
    assert.equal(resolve({ profile: wan(), key, joinTimeoutMs: 5 }).joinTimeoutMs, 5);
  });

  it('refuse options that were removed', () => {
    const removed: readonly (readonly [object, RegExp])[] = [
      [{ drainIdle: '1s' }, /takes no option drainIdle/],
      [{ stopOrder: 'modules-first' }, /stopOrder: .*handlers-first/],
      [{ awakeMaxUs: 500 }, /takes no option awakeMaxUs; give .* awakeMax,/],
      [{ rpc: { retry: { attemptsMax: 2 } } }, /takes no option attemptsMax/],
      [{ nodes: [{ name: 'a', address: 'a:1', zone: 'north' }] }, /takes no option zone/],
    ];
    for (const [options, message] of removed) {
      assert.throws(() => resolve(options), { code: 'invalid-options', message });
    }
  });

  it('ignore undefined, as in key: process.env.KEY', () => {
    const names = Object.keys(nodeFields.shape);
    assert.ok(names.length > 20);
    const given = Object.fromEntries(names.map((name) => [name, undefined]));
    assert.deepEqual(resolve(given as NodeOptions), resolve({}));
  });

  it('accept units, and the common retry format', () => {
    const retry = { attempts: 2, backoff: '1s', backoffMaxMs: 7000 } as const;
    const { drainMs, bus, registry, rpc } = resolve({
      drain: '1m',
      bus: { windowMax: '1MiB' },
      registry: { session: '5s' },
      rpc: { timeoutMs: 1.5, retry },
    });
    assert.deepEqual([drainMs, bus.windowBytesMax, registry.heartbeatMs, rpc.timeoutMs], [60_000, 2 ** 20, 1000, 1.5]);
    assert.deepEqual(rpc.retry, { attempts: 2, backoffMs: 1000, backoffMaxMs: 7000 });
  });

  it('accept every form of seed', () => {
    const seeds = ['a:1', '[::1]:2', 'dns:nodes.example:7700', 'srv:_bus._udp.example', 'env:SEEDS', 'file:/etc/seeds'];
    assert.deepEqual(resolve({ seeds }).seeds, seeds);
  });

  it('hash a string key, and use 32 bytes unchanged', () => {
    assert.deepEqual(resolve({ key }).key, Uint8Array.of(16));
    const bytes = new Uint8Array(32).fill(7);
    assert.equal(resolve({ key: bytes }).key, bytes);
  });

  for (const [option, given, todo] of wrongOptions()) {
    const shown = JSON.stringify(Object.values(given)[0]);
    it(`refuse ${option} ${shown.slice(0, 40)} and say what is expected`, () => {
      assert.throws(
        () => resolve(given),
        (error: Error & { code?: string }) => {
          assert.equal(error.code, 'invalid-options');
          assert.match(error.message, new RegExp(`${option.replaceAll(/[.[]/g, '\\$&')}: ${todo}`));
          return true;
        },
      );
    });
  }

  it('never show a key, or certificates', () => {
    for (const given of [
      { key: 'tooshort-secret' },
      { tls: { key: 'hidden-secret', cert: 'hidden-secret', ca: 'hidden-secret' } },
    ]) {
      assert.throws(
        () => resolve(given),
        (error: Error) => !error.message.includes('secret'),
      );
    }
    const asNumber = { key: 4_711_471_147_114_711 } as object;
    assert.throws(() => resolve(asNumber), /option key: give a string, or 32 bytes, not a value of type number/);
  });

  it('refuse an unknown name, and list the known ones', () => {
    const given = { sedes: [] } as NodeOptions;
    assert.throws(() => resolve(given), /invalid-options.+no option sedes.+seeds/);
  });

  it('refuse unknown fields of tls', () => {
    const tls = { ...pem, mutal: false };
    assert.throws(() => resolve({ tls }), /invalid-options.+tls takes no option mutal; .+ give key, cert, ca, mutual/);
  });

  it('refuse something that is not an object', () => {
    for (const given of [null, 5, 'name', []]) {
      assert.throws(
        () => resolve(given as NodeOptions),
        /invalid-options.+the options of createNode: give an object of/,
      );
    }
  });

  it('refuse a single string as seeds', () => {
    const seeds = 'a:1' as unknown as string[];
    assert.throws(() => resolve({ seeds }), /option seeds: give an array of strings, such as .+ not 'a:1'/);
  });

  it('refuse to listen beyond loopback without a key, and say what is needed', () => {
    for (const given of [
      { profile: lan() },
      { host: '10.0.0.1' },
      { host: 'db.example' },
      { host: '::' },
      { host: '127.0.0.1.example' },
      { host: '10.0.0.1', insecure: false },
      { host: '10.0.0.1', tls: { ...pem, mutual: false } },
    ]) {
      assert.throws(
        () => resolve(given),
        /\[insecure-address\] host .+ give key .+ tls with mutual: true.+ insecure: true.+ 127\.0\.0\.1/,
      );
    }
  });

  it('accept other addresses with a key, mutual TLS or insecure', () => {
    for (const given of [{ key }, { tls: pem }, { insecure: true }]) {
      assert.equal(resolve({ host: '0.0.0.0', ...given }).host, '0.0.0.0');
    }
    for (const host of ['127.0.0.1', '127.1.2.3', '::1', 'localhost']) assert.equal(resolve({ host }).host, host);
  });
});

describe('profiles', () => {
  it('differ in addresses and seeds', () => {
    assert.deepEqual(local().seeds.slice(0, 2), ['127.0.0.1:7700', '127.0.0.1:7701']);
    for (const profile of [lan(5), wan(5)]) {
      assert.deepEqual([profile.host, profile.ports, profile.seeds, profile.nodes], ['0.0.0.0', [7700], [], 5]);
    }
  });

  it('pass on the options of calls', () => {
    const { rpc } = resolve({ exposeStacks: true, rpc: { timeoutMs: 500 } });
    assert.deepEqual([rpc.exposeStacks, rpc.timeoutMs], [true, 500]);
    assert.equal(resolve({ rpc: { exposeStacks: true } }).rpc.exposeStacks, true);
  });
});

function resolve(given: NodeOptions) {
  // A hash that can be recognised: the length of what was hashed.
  return resolveNodeOptions(given, {
    readText: () => '',
    defaultName: () => 'node-drawn',
    hash: (bytes) => Uint8Array.of(bytes.length),
  });
}

/** Values of another kind than the option's. */
function kindless(): (readonly [string, unknown, string])[] {
  return [
    ...['name', 'host', 'label'].map((option) => [option, 5, 'give a string, not 5'] as const),
    ...['insecure', 'joinRequired', 'exposeStacks', 'codeGeneration', 'compiledShapes'].map(
      (option) => [option, 'false', "give true or false, not 'false'"] as const,
    ),
    ['profile', 'lan', 'give local'],
    ['advertise', 5, 'give host:port'],
    ['engine', 5, "give 'scalebus' or"],
    ['seeds', null, 'give an array of strings'],
    ['nodes', 5, 'give a list of { name, address }'],
    ['key', 5, 'give a string, or 32 bytes'],
    ['tls', 'pem', 'give an object of key, cert, ca, mutual'],
    ['authenticate', {}, 'give a function'],
    ['metadata', 'x', 'give a Uint8Array'],
    ['rpc', 5, 'give an object of timeout,'],
    ['bus', null, 'give an object of hooks'],
    ['logger', {}, 'give a logger'],
    ['metrics', 5, 'give metrics'],
  ];
}

/** Option name, options, and what the error says is to be done. */
function wrongOptions(): (readonly [string, NodeOptions, string])[] {
  return [
    ...['', '-a', 'a b', 'ä', 'a/b', 'x'.repeat(64)].map((name) => ['name', { name }, 'give 1 to 63 letters'] as const),
    ...[-1, 65_536, 1.5, Number.NaN].map((port) => ['port', { port }, 'give an integer from 0 to 65535'] as const),
    ['host', { host: '' }, 'give an address'],
    ['engine', { engine: 'other' as 'scalebus' }, "give 'scalebus' or 'rsocket-js'"],
    ...['x', 'a:b', ':1', 'a:70000'].map((advertise) => ['advertise', { advertise }, 'give host:port'] as const),
    ...['', 'a', 'http://a:1', 'a:99999'].map(
      (seed) => ['seeds[1]', { seeds: ['a:1', seed] }, 'give host:port'] as const,
    ),
    ...[0, 600_001].map(
      (joinTimeoutMs) => ['joinTimeoutMs', { joinTimeoutMs }, 'give a time from 1ms to 10m'] as const,
    ),
    ...['', 'x'.repeat(65), 'ä'.repeat(33)].map((label) => ['label', { label }, 'give 1 to 64 bytes'] as const),
    ['key', { key: 'short' }, 'give 32 bytes, or a string of at least 16 characters'],
    ['key', { key: new Uint8Array(31) }, 'give 32 bytes'],
    ...(['key', 'cert', 'ca'] as const).map(
      (part) => [`tls.${part}`, { tls: { ...pem, [part]: 'MIGHAgEAMBMG' } }, 'give a PEM text'] as const,
    ),
    ['metadata', { metadata: new Uint8Array(memberMetadataBytesMax + 1) }, 'give at most'],
    ...kindless().map(([option, value, todo]) => [option, { [option]: value }, todo] as const),
    ['tls.key', { tls: {} as TlsOptions }, 'it is missing; give a PEM text'],
    ['seeds[0]', { seeds: [5 as never] }, 'give a string'],
    ['nodes[0]', { nodes: [null as never] }, 'give an object of name, address'],
    ['nodes[0].address', { nodes: [{ name: 'a' } as never] }, 'it is missing; give host:port'],
    ['tls.mutual', { tls: { ...pem, mutual: 1 as unknown as boolean } }, 'give true or false'],
    ['bus.checkValues', { bus: { checkValues: 'no' as unknown as boolean } }, 'give true or false'],
    ...[0, Number.NaN, Number.POSITIVE_INFINITY].map(
      (timeoutMs) => ['rpc.timeoutMs', { rpc: { timeoutMs } }, 'give a time of at least 1ms'] as const,
    ),
    ['rpc.servedMax', { rpc: { servedMax: '9' as unknown as number } }, 'give a number of at least 1'],
    ['rpc.breaker.openMs', { rpc: { breaker: { openMs: -1 } } }, 'give a time'],
    ['rpc.retry.attempts', { rpc: { retry: { attempts: 0 } } }, 'give a number of at least 1'],
    ...[0, 10_001].map((linksMax) => ['linksMax', { linksMax }, 'give an integer from 1'] as const),
    ...['500', '11ms', '1s'].map((awakeMax) => ['awakeMax', { awakeMax }, 'give a time'] as const),
    ...[-1, 600_001].map((drainMs) => ['drainMs', { drainMs }, 'give a time from 0ms to 10m'] as const),
  ];
}
