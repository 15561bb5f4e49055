import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { type Concern, healthOf } from '../../../src/host/node-health.ts';
import { reportToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const concern: Concern = { kind: 'stopped', subject: 'stream a', message: 'the disk is full', remedy: 'make room' };

describe('a warning of a node', () => {
  it('appears with its remedy in the status that another node requests, until it is cleared', async () => {
    const cluster = new SimCluster(1, ['n1', 'n2']);
    await cluster.settle(
      Promise.all([cluster.start('n1', { data: 'data', registry: { voters: ['n1:7700'] } }), cluster.start('n2')]),
    );
    await cluster.pass(5000);
    const clear = healthOf(cluster.node('n2')).raise(concern);
    const reports = await cluster.settle(cluster.node('n1').resources.status());
    assert.deepEqual(reports.flatMap(reportToLines).map(stripVTControlCharacters), [
      'n1: ready at revision 0',
      'n2: ready at revision 0',
      '  stream a stopped: the disk is full',
      '    make room',
    ]);
    clear();
    const later = await cluster.settle(cluster.node('n1').resources.status());
    assert.deepEqual(
      later.map((report) => 'concerns' in report),
      [false, false],
    );
  });

  it('appears in the health checks of the node, even without a registry @slow', async () => {
    const cluster = new SimCluster(1, ['n1']);
    const node = await cluster.settle(cluster.start('n1'));
    healthOf(node).raise(concern);
    const findings = await invokeOnNode(node.rpc, { node: 'n1', timeoutMs: 5000 }, 'examine', undefined);
    assert.deepEqual(findings.at(-1), {
      check: 'stream a',
      result: 'failed',
      text: 'the disk is full',
      advice: 'make room',
    });
  });
});
