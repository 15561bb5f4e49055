import assert from 'node:assert/strict';
import { BridgeLab } from './bridge-lab.ts';

const names = ['a', 'b', 'c'];

describe('a bridge whose publishing node fails', function () {
  this.timeout(120_000);

  it('does not overstate what was lost', async () => {
    const lab = await new BridgeLab(names).open();
    const { cluster } = lab;
    cluster.node('a').bus.subscribe('/plant/**', () => undefined);
    await cluster.pass(1000);
    lab.publish(10, 1, cluster.node('c'));
    await cluster.until(() => lab.arrivals.length === 10);
    cluster.failPower('c');
    const findLine = (): string | undefined => lab.logged.find((line) => /a bridge .*miss/.test(line));
    await cluster.until(() => findLine() !== undefined);
    assert.match(findLine() ?? '', /a bridge may miss events.*node c.*no acknowledged report/);
  });
});
