import assert from 'node:assert/strict';
import { parse } from 'yaml';
import { formToDocument } from '../../../../web/views/rollouts/rollout-document.ts';

describe('the document built from the rollout form', () => {
  const form = { product: 'lamp', file: 'l.bin', version: '2.10', hours: '', timeZone: 'Europe/Berlin' };
  const least = { kind: 'rollout', name: 'lamp-2.10', product: 'lamp', file: 'l.bin', version: '2.10' };

  it('keeps a version as a string, and omits empty fields', () => {
    assert.deepEqual(parse(formToDocument(form).text), least);
  });

  it('parses lists, and treats special YAML characters as literal text', () => {
    const more = {
      labels: 'site = a: #b, no=1',
      devices: 'lamp/007, 8,',
      waves: '1, all',
      atOnce: '5',
      hours: '22:00-04:30',
    };
    assert.deepEqual(parse(formToDocument({ ...form, ...more }).text), {
      ...least,
      labels: { site: 'a: #b', no: '1' },
      devices: ['007', '8'],
      waves: ['1', 'all'],
      atOnce: 5,
      hours: '22:00-04:30',
      timeZone: 'Europe/Berlin',
    });
  });

  it('rejects labels that would select unintended devices', () => {
    assert.throws(() => formToDocument({ ...form, labels: 'north' }), /name=value/);
    assert.throws(() => formToDocument({ ...form, labels: 'site=a, site=b' }), /one value/);
  });
});
