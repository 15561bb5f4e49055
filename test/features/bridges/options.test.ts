import assert from 'node:assert/strict';
import { parse } from 'yaml';
import { must } from '../../../src/base/assert.ts';
import { builtInConnectors } from '../../../src/features/bridges/built-in-connectors.ts';
import { type BridgeFile, readBridge } from '../../../src/features/bridges/file/read-bridge.ts';
import { createFileTools } from '../../../src/features/bridges/file-tools.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function read(text: string, isDocument = true): Promise<BridgeFile> {
  const whole = `forwards: [/a]\n${text}`;
  const texts: unknown = isDocument ? parse(whole, { schema: 'failsafe' }) : undefined;
  const tools = createFileTools(new Simulator({ seed: 1 }), {}, isDocument);
  return readBridge({ name: 'up', fields: parse(whole), texts }, new Map(Object.entries(builtInConnectors)), tools);
}

describe('the fields of a bridge', () => {
  const secret = 'p@ss/w:rd';
  before(() => void (process.env['BRIDGE_OF_TEST'] = secret));
  after(() => void Reflect.deleteProperty(process.env, 'BRIDGE_OF_TEST'));
  const open = ({ servers }: BridgeFile) => must(servers[0], 'a server').open(false);

  it('mean the same in every spelling', async () => {
    for (const name of ['connect_timeout: 2s', 'CONNECTTIMEOUT: 2 s', 'connectTimeoutMs: 2000']) {
      const { connectTimeoutMs, queue } = await read(`server: tcp://t0\n${name}\nQueue: { age: 90, bytes: 1KB }`);
      assert.deepEqual([connectTimeoutMs, queue.retention], [2000, { bytes: 1024, ageMs: 90_000 }]);
    }
  });

  it('accept a variable in a password and in an address, and redact its value', async () => {
    for (const login of ['server: tcp://t0\npassword: ${BRIDGE_OF_TEST}', 'server: tcp://me:${BRIDGE_OF_TEST}@t0']) {
      const file = await read(login);
      assert.equal((await open(file)).password, secret);
      assert.equal(file.secrets.describe(new Error(`refused ${secret}`)), 'refused ***');
    }
    const hook = await read('server: http://t0/hooks/${BRIDGE_OF_TEST}');
    assert.equal((await open(hook)).path, `/hooks/${secret}`);
    assert.equal((await open(await read('server: http://t0/?p=${BRIDGE_OF_TEST}'))).path, '/?p=p%40ss%2Fw%3Ard');
    assert.equal(hook.servers[0]?.label, 'http://t0/***');
  });

  it('refuse an empty variable in a placeholder, and accept it from { env }', async () => {
    process.env['BRIDGE_OF_TEST'] = '';
    try {
      for (const login of ['server: tcp://t0\npassword: ${BRIDGE_OF_TEST}', 'server: tcp://me:${BRIDGE_OF_TEST}@t0']) {
        await assert.rejects(open(await read(login)), /the variable BRIDGE_OF_TEST is empty on this node/);
      }
      assert.equal((await open(await read('server: tcp://t0\npassword: { env: BRIDGE_OF_TEST }'))).password, '');
    } finally {
      process.env['BRIDGE_OF_TEST'] = secret;
    }
  });

  it('refuse a variable in place of the host', async () => {
    for (const server of ['${BRIDGE_OF_TEST}', 'tcp://${BRIDGE_OF_TEST}', '{ env: BRIDGE_OF_TEST }']) {
      await assert.rejects(read(`server: ${server}`), /server: write the scheme and the host; BRIDGE_OF_TEST can/);
    }
  });

  it('do not expand placeholders when set by a program', async () => {
    assert.equal(
      (await open(await read('server: tcp://t0\npassword: ${BRIDGE_OF_TEST}', false))).password,
      '${BRIDGE_OF_TEST}',
    );
  });
});
