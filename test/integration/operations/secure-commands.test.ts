import assert from 'node:assert/strict';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { Programs } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

const [old, next] = ['the old key of the cluster', 'the new key of the cluster'];

function certificate(name: string): Record<string, string> {
  return {
    SCALEBUS_TLS_CERT: `test/fixtures/tls/${name}.pem`,
    SCALEBUS_TLS_KEY: `test/fixtures/tls/${name}-key.pem`,
    SCALEBUS_TLS_CA: 'test/fixtures/tls/cluster-ca.pem',
  };
}

describe('a node with TLS, during a key rotation', () => {
  const real = new RealBrokers();

  it('serves commands with a certificate of its authority and both keys, reloads on SIGHUP, and shuts down gracefully', async function secure() {
    this.timeout(240_000);
    const programs = new Programs();
    real.onEnd(() => programs.stop());
    const config = real.file('node.yaml', 'name: node-a\nlisten: 127.0.0.1:0\nseeds: []\ndata: data\nregistry: true');
    const node = programs.runCommand('node', ['node', '--config', config], {
      ...certificate('node-a'),
      SCALEBUS_KEY: next,
      SCALEBUS_ACCEPTED_KEY: old,
    });
    const [, address] = await node.until(/^node node-a (\S+)\n/m, 0, 120_000);
    const scalebus = async (line: string, env: Record<string, string> = {}): Promise<string> => {
      const terminal = new KeptTerminal();
      const own = { SCALEBUS_NODE: address, SCALEBUS_KEY: old, SCALEBUS_ACCEPTED_KEY: next };
      Object.assign(terminal.env, own, certificate('node-b'), env);
      const code = await createProgram(terminal).run(line.split(' '));
      return [code, ...terminal.lines, ...terminal.notes].join(' ');
    };
    assert.match(await scalebus('members'), /^0 .*node-a/);
    assert.match(await scalebus('registry put /a 1'), /^0 revision/);
    assert.match(await scalebus(`doctor --seed ${address}`), /node node-a accepts this machine/);
    assert.match(await scalebus('members', certificate('stranger')), /^5 /);
    assert.match(await scalebus('members', { SCALEBUS_KEY: 'the key of another cluster' }), /^5 .*another cluster key/);
    assert.match(await scalebus('members', { SCALEBUS_TLS_CA: '' }), /^2 .*needs three files/);
    assert.match(await scalebus('members', { SCALEBUS_TLS_CA: real.file('empty', '') }), /^2 .*expected PEM text/);
    const plain = { SCALEBUS_TLS_CERT: '', SCALEBUS_TLS_KEY: '', SCALEBUS_TLS_CA: '' };
    assert.match(await scalebus('members', plain), /^5 .*TLS/);
    real.file('node.yaml', 'name: another');
    node.kill('SIGHUP');
    await node.until(/^reloaded .*node-a/m, 0, 60_000);
    assert.match(await scalebus('members'), /^0 .*node-a/);
    node.kill('SIGTERM');
    assert.equal(await node.exit(), 0);
    assert.match(node.out, /^stopped node-a$/m);
  });
});
