import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { readKeyRecord, writeKeyRecord } from '../../../../src/features/rules/machine/key-record.ts';
import { KeyState, OpenWindow } from '../../../../src/features/rules/machine/key-state.ts';
import { WakeList } from '../../../../src/features/rules/machine/wake-list.ts';
import { createLocalRole } from '../../../../src/features/rules/state/rule-role.ts';
import type { RuleCluster } from '../../../../src/features/rules/state/rule-host.ts';
import { readTable } from '../../../../src/features/rules/cluster/rule-tables.ts';
import type { PlacedRole } from '../../../../src/state/placement/api.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { head, LocalRule } from './local-rule.ts';

describe('the records of rules', () => {
  const codec = createMsgpackCodec({ codeGeneration: false });
  const { random } = new Simulator({ seed: 1 });

  it('preserve every number, and are rejected when truncated', () => {
    const draw = (): number => (random.below(9) - 4) * 2 ** random.below(45) + random.below(3);
    for (let round = 0; round < 1000; round += 1) {
      const state = Object.assign(new KeyState('k'), {
        isStored: true,
        usedMs: draw(),
        heardMs: draw(),
        skewMs: draw(),
      });
      state.windows = [
        Object.assign(new OpenWindow(draw(), draw(), 2), { count: round, numbers: [draw(), draw() / 7] }),
      ];
      const writer = new ByteWriter();
      writeKeyRecord(writer, { shape: 1, clock: 2 }, state, codec);
      assert.deepEqual(readKeyRecord('k', writer.view(), codec), state);
      assert.throws(() => readKeyRecord('k', writer.view().subarray(0, random.below(writer.length)), codec), {
        code: 'invalid-value',
      });
    }
  });

  it('of version 1 are read: a window, an alarm, a last value and a pending output', async () => {
    const stored = JSON.parse(readFileSync('test/fixtures/rule-state-1.json', 'utf8')) as Record<string, string>;
    let role: ReturnType<typeof createLocalRole>;
    const placement: RuleCluster['placement'] = {
      call: (request) => role.call(request),
      join: (definition) => {
        role = createLocalRole(definition);
        void role.placed.writeSlot(
          0,
          Object.entries(stored).map(([key, hex]) => ({ key, value: Buffer.from(hex, 'hex') })),
        );
        return role.placed as PlacedRole;
      },
    };
    const text = `${head}with: { max: { latest: /max } }\nwindow: { count: 2 }\naggregate: { sum: { sum: value } }\nalarm: { raise: sum > max }`;
    const rule = await LocalRule.start(text, { cluster: { placement, slots: 1, clockId: 0, aheadOf: () => 0 } });
    assert.deepEqual(await rule.changes(1000), ['a raised']);
    rule.send('a', 1, 1);
    rule.send('b', 1);
    assert.deepEqual(await rule.changes(1000), ['a cleared', 'b raised']);
  });

  it('store buffered events in a field that version 1 skips', () => {
    const held: KeyState['held'] = [[5, 8, [1, null], undefined]];
    const state = Object.assign(new KeyState('k'), {
      isStored: true,
      held,
      heldBytes: 8,
      lateRun: [1, 2, 3],
      isQuiet: true,
    });
    const writer = new ByteWriter();
    writeKeyRecord(writer, { shape: 1, clock: 2 }, state, codec);
    assert.deepEqual(readKeyRecord('k', writer.view(), codec), state);
    // The head, nine numbers and the count of windows come first. Version 1 demands nine items, and reads no list beyond its windows.
    const values = codec.decode(writer.view().subarray(19)) as unknown[];
    assert.deepEqual([writer.view()[0], values.length, values[0]], [1, 9, [[held, [1, 2, 3], true]]]);
  });

  it('store the superseded changes of an alarm after the fields that 0.3.0 reads', () => {
    const state = Object.assign(new KeyState('k'), { isStored: true, superseded: [1, 2 ** 32 - 1] });
    const writer = new ByteWriter();
    writeKeyRecord(writer, { shape: 1, clock: 2 }, state, codec);
    assert.deepEqual(readKeyRecord('k', writer.view(), codec), state);
    const values = codec.decode(writer.view().subarray(19)) as unknown[][][];
    assert.deepEqual([writer.view()[0], values.length, values[0]?.[0]?.[7]], [1, 9, state.superseded]);
  });

  it('are woken in the order of their times', () => {
    const list = new WakeList();
    const times = Array.from({ length: 1000 }, () => 50 * random.below(300));
    for (const time of times) list.add(String(time), time);
    const woken: number[] = [];
    while (list.nextMs < Infinity) woken.push(Number(list.take()));
    assert.deepEqual(
      woken,
      times.toSorted((left, right) => left - right),
    );
  });
});

describe('a table of a rule', () => {
  it('is read as spreadsheets save it', () => {
    const texts = [
      'id,max,on,code,note\n007,1.5,true,01,',
      '\uFEFFsep=;\r\nid;max;on;code;note;\r\n007;1,5;TRUE;01;;\r\n;;;;;\r\n',
      '\n"id"\t"max"\ton\tcode\tnote\r"007"\t 1.5 \tTrue\t01\t\r\r',
    ];
    for (const text of texts) {
      assert.deepEqual(
        [...readTable(text)],
        [['007', { id: '007', max: 1.5, on: true, code: '01', note: null }]],
        text,
      );
    }
  });

  it('has its keys in the column that the rule names', () => {
    assert.deepEqual([...readTable('max,Device\n5,1\n5,2', 'device').keys()], ['1', '2']);
  });

  it('exposes its columns to a rule regardless of the case of their headers', async () => {
    const select = 'select: { max: limit.max, low: limit.lowLimit, row: limit }';
    const text = `name: r\nfrom: /in/{device}\nwith: { limit: { table: t.csv, key: device } }\n${select}\nto: /out/x`;
    const rule = await LocalRule.start(text, { table: 'DEVICE,MAX,Low Limit\na,5,1' });
    const got: unknown[] = [];
    rule.bus.subscribe('/out/x', ({ value }) => got.push(value));
    rule.send('a', 1);
    await rule.simulator.runAsync(10);
    assert.deepEqual(got, [{ max: 5, low: 1, row: { DEVICE: 'a', MAX: 5, 'Low Limit': 1 } }]);
  });

  it('is refused with the reason', () => {
    const faults = {
      '': /names of its columns/,
      'a,b\n1': /line 2/,
      'a;b\nx;1.500': /1500 or 1,500/,
      'Title,\nid,max': /no name/,
      'a,a': /two columns/,
      'a\n1\n1': /two rows/,
    };
    for (const [text, reason] of Object.entries(faults)) assert.throws(() => readTable(text), reason);
  });
});
