import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { notData } from '../../src/base/data.ts';
import { instanceToData, recordToData } from '../../src/base/instances.ts';

class Money {
  readonly currency = 'EUR';
  readonly #cents = 5;

  get cents(): number {
    return this.#cents;
  }
}

describe('an instance with public and private fields', () => {
  it('is refused if a getter exposes a private field, also an inherited getter', () => {
    class Fee extends Money {}
    for (const value of [new Money(), new Money(), new Fee()]) assert.equal(recordToData(value), notData);
  });

  it('is refused after a compiler has minified the getter, or replaced the private field', () => {
    for (const field of ['this.#c', '__classPrivateFieldGet(this, _M_c, "f")', '__privateGet(this, _c)']) {
      const value: object = runInNewContext(`new (class{a=1;#c;get c(){return ${field}}})()`);
      assert.equal(recordToData(value), notData, field);
    }
  });

  it('is converted on purpose, by its toJSON, or if a field has the name of the getter', () => {
    class Price extends Money {
      toJSON(): object {
        return { cents: this.cents };
      }
    }
    assert.deepEqual(instanceToData(new Money()), { currency: 'EUR' });
    assert.deepEqual(recordToData(new Price()), { cents: 5 });
    const observed = Object.defineProperty(new Money(), 'cents', { value: 5, enumerable: true });
    assert.deepEqual(recordToData(observed), { currency: 'EUR', cents: 5 });
  });

  it('is a record if its getters compute or load their values, and they do not run', () => {
    class Line {
      readonly count = 2;
      #total: number | undefined;

      get total(): number {
        return (this.#total ??= this.#multiply());
      }

      get gross(): number {
        return this.#multiply();
      }

      get order(): never {
        return assert.fail('a lazy relation was loaded');
      }

      #multiply(): number {
        return this.count * 5;
      }
    }
    assert.deepEqual(recordToData(new Line()), { count: 2 });
  });
});
