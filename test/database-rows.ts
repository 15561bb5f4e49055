/** Rows with the real values of database clients. Registrations last for the process, so no test registers `Order` or a class in it. */
import { Decimal128, ObjectId, UUID } from 'bson';
import { Decimal } from 'decimal.js';
import { types } from 'pg';
import { registerClass } from '../src/io/codec/register-class.ts';

const hex = '65a1b2c3d4e5f60718293a4b';
const { builtins, getTypeParser } = types;

export class Order {
  readonly id = new ObjectId(hex);
  readonly total = new Decimal('19.990000000000000001');
  readonly lines = [{ tax: Decimal128.fromString('0.19') }];
  readonly term: { days: number; hours: number } = getTypeParser(builtins.INTERVAL)('3 days 04:00:00');
  readonly pause: object = getTypeParser(builtins.INTERVAL)('00:00:00');
  readonly at: Date = getTypeParser(builtins.TIMESTAMPTZ)('1970-01-01 00:00:05+00');
  readonly scan: Buffer<ArrayBuffer> = getTypeParser(builtins.BYTEA)('\\x6869');
  readonly describe = (): string => this.id.toHexString();

  isFree(): boolean {
    return this.total.isZero();
  }
}

export const plainOrder = {
  id: hex,
  total: '19.990000000000000001',
  lines: [{ tax: { $numberDecimal: '0.19' } }],
  term: { days: 3, hours: 4 },
  pause: {},
  at: new Date(5000),
  scan: Buffer.from('hi'),
};

/** The fields of `Order` that can be sent without a schema or a registration. */
export class Row {
  readonly lines = [{ tax: Decimal128.fromString('0.19') }];
  readonly term: { days: number; hours: number } = getTypeParser(builtins.INTERVAL)('3 days 04:00:00');
  readonly pause: object = getTypeParser(builtins.INTERVAL)('00:00:00');
  readonly at = new Date(5000);
  readonly scan = Buffer.from('hi');
  readonly describe = (): string => this.at.toISOString();
}

const { id: _id, total: _total, ...rowFields } = plainOrder;
export const plainRow = rowFields;

export class Price {
  readonly amount: Decimal;

  constructor(amount: string) {
    this.amount = new Decimal(amount);
  }

  valueOf(): never {
    throw new TypeError('a price is no number');
  }
}

export class Invoice {
  readonly id = new UUID('3b241101-e2bb-4255-8caf-4136c566a962');
  readonly prices = [new Price('0.1')];
  readonly at = new Date(5000);
}

registerClass('Invoice', Invoice);
registerClass('UUID', UUID, { decode: (text: string) => new UUID(text) });
registerClass('Price', Price, { encode: ({ amount }) => amount.toString(), decode: (text) => new Price(text) });
