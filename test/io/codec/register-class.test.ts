import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { Long } from 'bson';
import * as fc from 'fast-check';
import { plainData } from '../../../src/cluster/rpc/plain-data.ts';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { stringify, toJson } from '../../../src/base/plain-json.ts';
import { foreignJsonCodec, jsonCodec } from '../../../src/io/codec/json-codec.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { createPlainMsgpackCodec } from '../../../src/io/codec/plain-msgpack-codec.ts';
import { registerClass } from '../../../src/io/codec/register-class.ts';
import { Invoice, Order, plainOrder, Price } from '../../database-rows.ts';

const codec = createMsgpackCodec();
const carry = (value: unknown): unknown => codec.decode(codec.encode(value));
const envelope = (name: string, data: unknown): unknown => new Set(['scalebus.class', [name, data]]);

class Row {
  content: unknown;

  constructor(content?: unknown) {
    this.content = content;
  }
}

class Box extends Row {}
registerClass('Box', Box);

describe('instances of classes that are not registered', () => {
  it('arrive as JSON would deliver them if they are records of fields', async () => {
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 5 },
        fc.oneof(fc.string(), fc.integer(), fc.constant(null)),
        fc.array(tie('value'), { maxLength: 3 }),
        tie('value').map((inner) => Object.assign(new Row(inner), { run: carry })),
        tie('value').map((inner) => ({ secret: 1, toJSON: () => ({ inner, run: carry }) })),
      ),
    }));
    await fc.assert(fc.property(value, (one) => assert.deepEqual(carry(one), JSON.parse(JSON.stringify(one)))));
  });

  it('arrive as their fields without a toJSON, like a plain object that hides it', () => {
    assert.deepEqual(carry(Long.fromInt(7)), { low: 7, high: 0, unsigned: false });
    assert.deepEqual(carry(Object.defineProperty({ id: 1 }, 'toJSON', { value: () => 'hidden' })), { id: 1 });
  });

  it('are refused if all their state is hidden, but not if they have none', () => {
    class Empty {
      describe(): string {
        return 'nothing';
      }
    }
    class Lookup {
      get size(): number {
        return 1;
      }
    }
    assert.deepEqual(carry(new Empty()), {});
    for (const hidden of [new Lookup(), Object.assign(new Empty(), { [Symbol('state')]: 1 })]) {
      assert.throws(() => carry({ hidden }), /hidden: an instance of \w+ is not data; .*registerClass/);
    }
  });

  it('may come from another realm, and return themselves from toJSON', () => {
    const row: unknown = runInNewContext('new (class { at = new Date(5); toJSON() { return this; } })()');
    assert.deepEqual(carry(row), { at: new Date(5) });
  });

  it('do not reach an RSocket client as an empty object', () => {
    for (const inner of [Promise.resolve(), new Error('x')]) {
      const refusal = { code: 'invalid-value', message: /inner: an instance of/ };
      assert.throws(() => foreignJsonCodec.encode({ inner }), refusal);
    }
  });

  it('are refused with the reason', () => {
    const circle = new Row();
    circle.content = [circle, circle];
    class Endless {
      toJSON(): Endless {
        return new Endless();
      }
    }
    assert.throws(() => carry(circle), /content\[0\]: it contains itself/);
    assert.throws(() => carry(new Endless()), /nested deeper/);
    assert.throws(() => carry(new Box(new Row(Promise.resolve()))), /content\.content: an instance of Promise/);
    assert.throws(() => carry(Object.assign(new Error('x'), { code: 1 })), /an instance of Error/);
    assert.throws(() => carry({ toJSON: () => assert.fail('not loaded') }), {
      code: 'invalid-value',
      message: /not loaded/,
    });
  });
});

describe('registerClass', () => {
  it('restores instances at any position, with every writer and reader', async () => {
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 4 },
        fc.constantFrom<unknown>(1, 'scalebus.class', undefined, new Price('2.5'), new Invoice()),
        fc.array(tie('value'), { maxLength: 3 }),
        tie('value').map((inner) => ({ id: 1, inner })),
        tie('value').map((inner) => new Box(inner)),
        tie('value').map((inner) => new Set([0, inner])),
        tie('value').map((inner) => new Map([[inner, inner]])),
      ),
    }));
    const [encoder, decoder] = [codec.createEncoder(new Set(codec.capabilities)), codec.createDecoder()];
    const check = (one: unknown): void => {
      const forms = [codec.encode(one), encoder.encode(one)];
      while (decoder.definitionCount < encoder.definitionCount) {
        assert.ok(decoder.define(encoder.definition(decoder.definitionCount)));
      }
      for (const bytes of forms) {
        assert.deepEqual(decoder.decode(bytes, 0, bytes.length), one);
      }
    };
    await fc.assert(fc.property(value, check));
  });

  it('writes only what a node without the class can store and forward, in any form', () => {
    const forwarded = { price: envelope('Price', '2.5') };
    assert.deepEqual(codec.encode({ price: new Price('2.5') }), codec.encode(forwarded));
    const [encoder, decoder] = [codec.createEncoder(new Set(codec.capabilities)), codec.createDecoder()];
    for (let round = 0; round < 8; round += 1) {
      const bytes = encoder.encode(forwarded);
      while (decoder.definitionCount < encoder.definitionCount) {
        assert.ok(decoder.define(encoder.definition(decoder.definitionCount)));
      }
      assert.deepEqual(decoder.decode(bytes, 0, bytes.length), { price: new Price('2.5') });
    }
  });

  it('refuses to encode a depth that a receiver would refuse', () => {
    const nest = (levels: number): unknown => (levels === 0 ? 1 : new Box(nest(levels - 1)));
    assert.deepEqual(carry(nest(16)), nest(16));
    assert.throws(() => codec.encode([nest(16)]), /nested too deeply/);
  });

  it('delivers the data of an unknown class, and warns once', () => {
    const lines: unknown[] = [];
    const warning = createMsgpackCodec(
      {},
      { ...silentLogger, warn: (_text, fields?: LogFields) => lines.push(fields) },
    );
    const bytes = codec.encode([envelope('Unknown', 'a'), envelope('Unknown', { price: new Price('1') })]);
    assert.deepEqual(warning.decode(bytes), ['a', { price: new Price('1') }]);
    assert.deepEqual(lines, [{ class: 'Unknown' }]);
  });

  it('refuses data that does not fit the class', () => {
    for (const name of ['Price', 'Invoice']) {
      assert.throws(() => carry(envelope(name, 'much')), { code: 'invalid-value', message: /cannot be decoded/ });
    }
  });

  it('applies neither to subclasses nor to other codecs', () => {
    class Crate extends Box {}
    assert.deepEqual(carry(new Crate(1)), { content: 1 });
    assert.deepEqual(jsonCodec.decode(jsonCodec.encode(new Box(new Order().id))), { content: plainOrder.id });
    const foreign = createPlainMsgpackCodec();
    assert.deepEqual(foreign.decode(foreign.encode(new Box(new Order()))), { content: plainOrder });
  });

  it('sends no receiver a field that encode omits', () => {
    class User extends Row {
      readonly passwordHash = 'secret';
    }
    registerClass('User', User, { encode: ({ content }) => ({ content }), decode: ({ content }) => new User(content) });
    const [value, sent] = [[new User(new Price('2'))], [{ content: '2' }]];
    for (const by of [jsonCodec, foreignJsonCodec, createPlainMsgpackCodec()]) {
      assert.deepEqual(by.decode(by.encode(value)), sent);
    }
    for (const write of [toJson, stringify]) assert.equal(write(value), JSON.stringify(sent));
    assert.deepEqual(plainData()['~standard'].validate(value), { value: sent });
  });

  it('accepts a reloaded class, and refuses invalid registrations', () => {
    const load = (): typeof Row => class Reloaded extends Row {};
    const [Old, New] = [load(), load()];
    for (const type of [Old, New]) registerClass('Reloaded', type);
    assert.ok(carry(new Old()) instanceof New);
    assert.throws(() => registerClass('Box', Row), { code: 'in-use' });
    assert.throws(() => registerClass('', Row), { code: 'invalid-options' });
    assert.throws(() => registerClass('URL', URL), /needs the option decode/);
    class Fee {
      readonly currency = 'EUR';
      readonly #cents = 5;
      get cents(): number {
        return this.#cents;
      }
    }
    assert.throws(() => registerClass('Fee', Fee, { decode: () => new Fee() }), /needs the options encode/);
    for (const type of [Object, Map, Buffer, class extends Date {}, class extends Array {}]) {
      assert.throws(() => registerClass<object>('BuiltIn', type), /cannot be registered/);
    }
  });
});
