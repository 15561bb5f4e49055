import assert from 'node:assert/strict';
import { errorText, withoutCode } from '../../../../src/base/errors.ts';
import type { ProductModel } from '../../../../src/features/devices/api/product.ts';
import { readDeviceFile } from '../../../../src/features/devices/commands/read-device-file.ts';
import { SettingTypoDetector } from '../../../../src/features/devices/commands/setting-cells.ts';
import { checkSettings } from '../../../../src/features/devices/models/check-settings.ts';

const boiler: ProductModel = {
  name: 'boiler',
  settings: {
    limit: { type: 'number', title: 'Alarm limit', unit: 'Cel', max: 2000 },
    mail: { type: 'boolean' },
    code: { type: 'text' },
    since: { type: 'time' },
    bypass: { type: 'boolean' },
    hours: { type: 'list', items: { type: 'integer' } },
  },
};

/** The settings that each row stores, or why it is refused. */
async function read(text: string, product = 'boiler'): Promise<unknown[]> {
  const results: unknown[] = [];
  for await (const row of readDeviceFile(Buffer.from(text), { product, products: [boiler] }).rows) {
    try {
      results.push(
        'fault' in row ? row.fault : checkSettings(product === 'boiler' ? boiler : undefined, row.entry.settings ?? {}),
      );
    } catch (error) {
      results.push(withoutCode(errorText(error)));
    }
  }
  return results;
}

describe('the settings in a file of devices', () => {
  it('get the types of their product, and a row that does not fit is refused', async () => {
    assert.deepEqual(await read('id,limit,mail,code,hours\na,90,TRUE,007,"[6,7]"\nb,9O\nc,2001\nd,,no,,6-7'), [
      { limit: 90, mail: true, code: '007', hours: [6, 7] },
      "setting limit is '9O', not a number",
      'setting limit is 2001, above the maximum 2000',
      "setting hours is '6-7': give JSON, such as [1, 2]",
    ]);
  });

  it('are found by name or title, with the unit of the product and no other', async () => {
    for (const title of [
      'LIMIT',
      'setting.Limit',
      'Alarm limit',
      'Limit (°C)',
      'Limit （°C）',
      'Limit (℃)',
      'alarm_limit [Cel]',
    ]) {
      assert.deepEqual(await read(`id,${title}\na,90`), [{ limit: 90 }], title);
    }
    assert.match(String(await read('id,Limit (°F)\na,90')), /has no setting 'Limit \(°F\)'; it has limit, mail/);
    assert.match(String(await read('id,Limit （°F）\na,90')), /has no setting/);
    assert.match(String(await read('id,limit,Alarm limit\na,90,80')), /mean the same/);
    assert.deepEqual(await read('id,label.limit\na,90'), [{}]);
    assert.deepEqual(await read('id,limit\na,90', 'pump'), [{}]);
  });

  it('are not treated as secrets if their declared name only sounds like one', async () => {
    assert.deepEqual(await read('id,Bypass,password,wifiKey\na,true,x,y'), [{ bypass: true }]);
    assert.deepEqual(await read('id,secret.bypass\na,true'), [{}]);
  });

  it('may have a decimal comma, and are refused if they are ambiguous or have lost digits', async () => {
    assert.deepEqual(await read('id;limit;code\na;85,5\nb;\u22123.0\nc;1.250\nd;1,250\ne;;1,23457E+15'), [
      { limit: 85.5 },
      { limit: -3 },
      'limit is 1.250: write 1250 or 1.2500',
      'limit is 1,250: write 1250 or 1.2500',
      'a spreadsheet has rounded code to 1,23457E+15: format the column as text',
    ]);
  });

  it('infer their decimal separator and their date order from the other rows', async () => {
    assert.deepEqual(await read('id;limit;since\na;1.250;01/02/2030\nb;85,5;25/02/2030'), [
      { limit: 1250, since: '2030-02-01' },
      { limit: 85.5, since: '2030-02-25' },
    ]);
    assert.match(String(await read('id,since\na,01/02/2030')), /can be 2030-02-01 .* or 2030-01-02/);
  });

  it("are refused as a spreadsheet's serial date, or as JSON with a dot as thousands separator", async () => {
    assert.deepEqual(await read('id,since\na,46085'), ['since is 46085: write a date such as 2030-01-31']);
    assert.match(String(await read('id;setting.gain (json)\na;2.500', 'pump')), /write 2500 or 2.5000/);
  });

  it('cause a warning for an untyped number that would be misread', () => {
    for (const [limit, count] of [
      ['1.200', 1],
      ['85,5', 1],
      ['1.23457E+15', 1],
      ['1.25', 0],
    ] as const) {
      const strays = new SettingTypoDetector([], ';');
      strays.add({ line: 2, device: 'pump/a', entry: { settings: { limit } } });
      assert.equal(strays.list().length, count, limit);
    }
  });

  it('cause one warning for strings among numbers, unless the product has types', () => {
    const strays = new SettingTypoDetector([boiler]);
    for (const [at, limit] of ['90', '85', '9O'].entries()) {
      const entry = { settings: { limit, mode: at === 0 ? '1' : 'eco' } };
      for (const product of ['pump', 'boiler']) strays.add({ line: at + 2, device: `${product}/${at}`, entry });
    }
    assert.deepEqual(
      strays.list().map(({ line, text }) => `${line}: ${text.split(';')[0]}`),
      ["4: setting limit of pump is the text '9O' among numbers"],
    );
  });
});
