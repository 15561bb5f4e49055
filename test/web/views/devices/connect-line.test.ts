import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  hasJsonTopic,
  hostOf,
  type Listener,
  quoteWord,
  toConnectLine,
} from '../../../../web/views/devices/connect-line.ts';
import { skipBecause } from '../../../servers/needs.ts';

const open: Listener = {
  scheme: 'mqtt',
  host: '10.0.0.5',
  port: 1883,
  node: 'a',
  protocols: ['json'],
  logins: ['none'],
  needsCertificate: false,
};
const sender = { device: 'boiler/b1', userPrefix: '', hasPassword: false, hasToken: false, report: { on: true } };
const end = `-q 1 -t boiler/b1/report -m '{"on":true}'`;

describe('the shell command that connects a device', () => {
  it('passes each argument unchanged, using only printable characters', function quotes() {
    if (process.platform === 'win32') skipBecause(this, 'Windows has no bash');
    const words = [
      '',
      'a b',
      "it's",
      '$(echo x)',
      '`echo x`',
      '!!',
      '~',
      '=a',
      '*',
      'a\\',
      '"',
      "a\nb\t'\\0",
      'ä\u202e1😀',
    ];
    const line = `printf '%s\\0' ${words.map(quoteWord).join(' ')}`;
    assert.deepEqual(execFileSync('bash', ['-c', line], { encoding: 'utf8' }).split('\0').slice(0, -1), words);
    assert.doesNotMatch(line, /\p{C}/u);
  });

  it('uses the authentication that the listener requires', () => {
    const login = (listener: Partial<Listener>, more: object = {}): string =>
      toConnectLine({ ...open, ...listener }, 'h', { ...sender, ...more }).slice(
        'mosquitto_pub -h h -p 1883 '.length,
        -end.length,
      );
    assert.equal(toConnectLine(open, 'h', sender), `mosquitto_pub -h h -p 1883 ${end}`);
    assert.equal(login({ logins: ['device', 'none'] }), '');
    assert.equal(login({ logins: ['device', 'none'] }, { hasPassword: true }), '-u boiler/b1 -P PASSWORD ');
    assert.equal(
      login({ logins: ['none', 'device'] }, { userPrefix: 'tenant--a.', password: 'x y' }),
      "-u tenant--a.boiler/b1 -P 'x y' ",
    );
    assert.equal(login({ logins: ['device', 'token'] }, { hasToken: true }), '-u TOKEN ');
    assert.equal(login({ logins: ['token'] }, { hasToken: true, userPrefix: 'tenant--a.' }), '-u TOKEN@a ');
    assert.equal(login({ logins: ['other'] }), '-u USER -P PASSWORD ');
    assert.equal(
      login({ scheme: 'mqtts', logins: ['other'], needsCertificate: true }),
      '--cafile CA.pem --cert CERT.pem --key KEY.pem ',
    );
  });

  it('picks a host for a listener that is bound to all addresses', () => {
    const page = { node: 'a', host: '[fd00::1]' };
    assert.equal(hostOf(open, page), '10.0.0.5');
    assert.equal(hostOf({ ...open, host: '::', nodeHost: '10.0.0.1' }, page), 'fd00::1');
    assert.equal(hostOf({ ...open, host: '0.0.0.0', node: 'b', nodeHost: '10.0.0.2' }, page), '10.0.0.2');
  });

  it('detects device names that cannot be used in a topic', () => {
    assert.deepEqual(['a/b c', 'a/b/c', 'a%2Fb/c', 'a/+', `a/${'x'.repeat(65)}`].filter(hasJsonTopic), ['a/b c']);
  });
});
