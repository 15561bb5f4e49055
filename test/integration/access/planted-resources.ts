/** Resources with a known secret in each field that their kinds declare as one. */
import { readFileSync } from 'node:fs';

/** Every secret has this word, also the data key. */
export const word = 'PLANTED';

export const pem = (name: string): string => readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');
/** A reader of PEM skips what follows the key, and needs no passphrase for this one. */
export const tls = { cert: pem('node-a'), key: `${pem('node-a-key')}${word}\n`, passphrase: `${word} passphrase` };

const clientTls = {
  ...tls,
  ca: `${pem('cluster-ca')}${word}\n`,
  cert: `${tls.cert}${word}\n`,
  crl: `${pem('device-crl')}${word}\n`,
};
const namedTls = { ...clientTls, servername: `${word}.test` };
const login = { username: `${word}-user`, password: `${word} password` };
const headers = { 'x-auth': `${word}-header` };

function listBrokers(host: string): readonly object[] {
  const url = `https://${host}/${word}`;
  const query = 'SELECT username, password_hash FROM users WHERE username = ${username}';
  const logins = [
    { kind: 'jwt', secret: `${word} secret for tokens with 32 bytes` },
    { kind: 'jwt', jwksUrl: url, tls },
    { kind: 'http', url, headers, tls },
    { kind: 'sql', database: `postgres://app:${word}@${host}/iot`, query },
  ];
  const access = { tls, logins, authorizer: { url, headers, tls } };
  const listen = 'mqtts://127.0.0.1:0';
  return [
    { kind: 'mqtt-broker', name: 'secure', listen: [listen, { url: listen, ...access }], ...access },
    { kind: 'listener', name: 'secure', listen: 'tls://127.0.0.1:0', tls },
  ];
}

function listBridges(host: string): readonly object[] {
  const address = `mqtts://${word}:${word}@${host}`;
  const servers = [address, { server: address, ...login, tls: namedTls }];
  return [
    { name: 'failover', server: servers, backupServer: servers, ...login, tls: namedTls },
    { name: 'hybrid', server: address, hybridBridging: true, hybridServers: servers },
    { name: 'proxied', server: `https://${host}`, proxy: `http://ann:${word}@${host}` },
    { name: 'nats', server: `nats://${host}`, credentials: `${word} credentials` },
  ].map((fields) => ({ kind: 'bridge', forwards: ['/unused'], ...fields }));
}

function listSenders(host: string): readonly object[] {
  const url = `https://${host}/${word}`;
  const mail = {
    server: `smtp://${host}`,
    user: login.username,
    password: login.password,
    from: 'a@b.test',
    to: 'c@d.test',
  };
  const steps = [
    { http: { url, headers, tls: namedTls } },
    { notify: { webhook: url, headers, tls: namedTls, text: 'hot' } },
    { notify: { mail, text: 'hot' } },
  ];
  const receivers = [
    { mail },
    { webhook: { url, headers }, tls: namedTls },
    { slack: { url } },
    { teams: { url } },
    { telegram: { token: `1:${word}`, chat: '1' } },
    { dingtalk: { url, secret: `${word} secret` } },
    { wecom: { url } },
  ];
  // Nothing reaches the rule or the receivers, so they connect to no server.
  return [
    { kind: 'rule', name: 'unused', from: '/unused', steps },
    ...receivers.map((fields, index) => ({ kind: 'receiver', name: `r${index}`, routes: [], ...fields })),
  ];
}

/** Returns the documents. `host` is the address of a server of the test. */
export function listPlantedResources(host: string): readonly object[] {
  const database = { type: 'clickhouse', server: `https://${word}:${word}@${host}/plant`, ...login, tls: clientTls };
  return [
    ...listBrokers(host),
    ...listBridges(host),
    ...listSenders(host),
    { kind: 'history', name: 'remote', products: ['unused'], database },
  ];
}
