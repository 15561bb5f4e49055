import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { CancelSource } from '../../../../src/base/cancel.ts';
import type { HttpResponse, HttpRequest, Mail } from '../../../../src/features/rules/api/rule-services.ts';
import {
  documentToSettings,
  type ReceiverSettings,
} from '../../../../src/features/rules/receivers/receiver-settings.ts';
import { sendNotice } from '../../../../src/features/rules/receivers/send-notice.ts';
import { createDryRunServices } from '../../../../src/features/rules/dry-run/dry-run-services.ts';
import { NodeSecrets } from '../../../../src/io/nodejs/node-secrets.ts';
import { hideSecrets } from '../../../../src/state/resources/api/hide-secrets.ts';
import { finishNow } from '../../../../src/base/time/slices.ts';
import { receiverResource } from '../../../../src/features/rules/receivers/options.ts';
import { parse } from 'yaml';
import { Simulator } from '../../../../src/testing/simulator.ts';

const url = "url: 'https://chat.test/send?key=hunter2secret'";

function read(source: string, tenant?: string): ReceiverSettings {
  const fields = parse(source);
  return documentToSettings({ name: 'r', fields, texts: fields, files: new Map(), source, ...(tenant && { tenant }) });
}

async function send(source: string, answer: HttpResponse, text = 'a <b> & [c](d)\ne') {
  const got: { request?: HttpRequest; mail?: Mail; bytesMax?: number } = {};
  const services = {
    ...createDryRunServices(new Simulator({ seed: 1 }), () => undefined),
    readSecret: async (_source: string, name: string) => `of-${name}`,
    fetch: async (request: HttpRequest) => ((got.request = request), answer),
    sendMail: async (mail: Mail) => void (got.mail = mail),
  };
  const toText = (bytesMax: number): string => ((got.bytesMax = bytesMax), text);
  const deps = { services, secrets: new NodeSecrets(), clock: { wallMs: () => 1_700_000_000_000 } };
  const notice = { id: 'i', receiver: 'r', title: 't', alarms: [], toText };
  await sendNotice(read(source), notice, { ...deps, cancel: new CancelSource() });
  return { ...got, body: JSON.parse(String(got.request?.body ?? null)) };
}

const ok = (body: unknown): HttpResponse => ({ status: 200, body });

describe('the receiver types', () => {
  it('send a webhook the message, the alarms and its headers', async () => {
    const { request, body } = await send(`webhook: { ${url}, headers: { Token: '\${RULE_T}' } }`, ok(''), 'x');
    assert.deepEqual(body, { receiver: 'r', title: 't', text: 'x', alarms: [] });
    assert.deepEqual([request?.headers['token'], request?.headers['idempotency-key']], ['of-RULE_T', 'i']);
    assert.equal(request?.headers['scalebus-idempotency'], 'optional');
  });

  it('escape the control characters of Slack', async () => {
    const { body } = await send(`slack: { ${url} }`, ok('ok'));
    assert.deepEqual(body, { text: 'a &lt;b&gt; &amp; [c](d)\ne', mrkdwn: false });
  });

  it('give Teams an adaptive card without Markdown', async () => {
    const { body } = await send(`teams: { ${url} }`, { status: 202, body: '' });
    const [{ contentType, content }] = body.attachments;
    assert.deepEqual(
      [body.type, contentType, content.type, content.body],
      [
        'message',
        'application/vnd.microsoft.card.adaptive',
        'AdaptiveCard',
        ['a <b> & [c](d)', 'e'].map((text) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text }] })),
      ],
    );
  });

  it('keep a card with many lines within the 28 KB of Teams', async () => {
    const { request } = await send(`teams: { ${url} }`, ok(''), '"\n'.repeat(4000));
    assert.ok(String(request?.body).length < 28_000);
  });

  it('mention nobody in WeCom', async () => {
    const { body } = await send(`wecom: { ${url} }`, ok({ errcode: 0 }), 'a <@ann> <@<@ben>>');
    assert.equal(body.text.content, 'a (@ann) (@(@ben)>');
  });

  it('accept a server name for the certificate, or skip verification', async () => {
    const source =
      "mail: { server: 'smtp://m.test', from: a@m.test, to: b@m.test }\ntls: { servername: relay, verify: false }";
    assert.deepEqual((await send(source, ok(''))).mail?.tls, { servername: 'relay', rejectUnauthorized: false });
  });

  it('call sendMessage of Telegram', async () => {
    const { request, body } = await send(
      "telegram: { token: '${RULE_B}', chat: '-10', thread: 4 }",
      ok({ ok: true }),
      'x',
    );
    assert.equal(request?.url, 'https://api.telegram.org/botof-RULE_B/sendMessage');
    assert.deepEqual(body, { chat_id: '-10', message_thread_id: 4, text: 'x' });
  });

  it('sign a request to DingTalk', async () => {
    const { request, body } = await send(`dingtalk: { ${url}, secret: SECx }`, ok({ errcode: 0 }), 'x');
    const sign = createHmac('sha256', 'SECx').update('1700000000000\nSECx').digest('base64');
    const query = Object.fromEntries(new URL(request?.url ?? '').searchParams);
    assert.deepEqual(query, { key: 'hunter2secret', timestamp: '1700000000000', sign });
    assert.deepEqual(body, { msgtype: 'text', text: { content: 'x' } });
  });

  it('respect the 2048-byte limit of WeCom, and parse a response that is not declared as JSON', async () => {
    const { bytesMax, body } = await send(`wecom: { ${url} }`, ok('{"errcode":0,"errmsg":"ok"}'), 'x');
    assert.deepEqual([bytesMax, body], [2048, { msgtype: 'text', text: { content: 'x' } }]);
  });

  it('send a mail with the title as its subject', async () => {
    const source = "mail: { server: 'smtp://m.test', user: u, password: { file: p }, from: a@m.test, to: b@m.test }";
    const { mail } = await send(source, ok(''), 'x');
    assert.deepEqual([mail?.password, mail?.to, mail?.subject, mail?.text], ['of-p', ['b@m.test'], 't', 'x']);
  });

  for (const [source, answer] of [
    [`dingtalk: { ${url} }`, ok({ errcode: 310_000, errmsg: 'sign not match for hunter2secret' })],
    [`wecom: { ${url} }`, ok({ errcode: 93_000, errmsg: 'invalid webhook url, hunter2secret' })],
    [`wecom: { ${url} }`, ok('<html>a proxy</html>')],
    [`teams: { ${url} }`, ok('Microsoft Teams endpoint returned HTTP error 429')],
    ["telegram: { token: '1:hunter2secret', chat: c }", ok({ ok: false, description: 'hunter2secret' })],
    [`slack: { ${url} }`, { status: 410, body: 'channel_is_archived' }],
    [`webhook: { ${url}, headers: { a: Bearer hunter2other } }`, { status: 401, body: 'not hunter2other' }],
  ] as const) {
    it(`treat ${JSON.stringify(answer.body)} as a failure, and expose no secret`, async () => {
      await assert.rejects(send(source, answer), { message: /^(?!.*hunter2).*answered with status/ });
    });
  }
});

describe('the document of a receiver', () => {
  for (const [source, error, tenant] of [
    ['groupWait: 1s', /exactly one of/],
    [`{ slack: { ${url} }, teams: { ${url} } }`, /exactly one of/],
    ["slack: { url: 'ftp://hunter2' }", /begins with http/],
    ["slack: { url: 'https://u:hunter2@a' }", /without a password/],
    ["slack: { url: '${HOME}' }", /begin with RULE_/],
    ['slack: { url: { file: ../key } }', /without a path/],
    [`{ slack: { ${url} }, nodes: a }`, /each node of a rule/],
    ["mail: { server: 'm.test', from: a@m.test, to: b@m.test }", /smtp:\/\/HOST/],
    ["slack: { url: '${RULE_URL}' }", /a tenant reads no variable/, 'acme'],
    [`{ slack: { ${url} }, tls: { key: { file: k } } }`, /a tenant reads no variable/, 'acme'],
    [`{ slack: { ${url} }, tls: { passphrase: { file: k } } }`, /a tenant reads no variable/, 'acme'],
    [`webhook: { ${url}, headers: { Host: a } }`, /cannot set host/, 'acme'],
  ] as const) {
    it(`is refused with ${source}`, () => {
      assert.throws(
        () => read(source, tenant),
        ({ message }: Error) => error.test(message) && !message.includes('hunter2'),
      );
    });
  }

  it('is shown without its secrets', () => {
    const source = `slack: { ${url} }\ntelegram: { token: hunter2 }\ndingtalk: { secret: hunter2 }
webhook: { headers: { a: hunter2 } }\nmail: { password: hunter2 }\ntls: { key: hunter2 }`;
    assert.doesNotMatch(finishNow(hideSecrets(source, receiverResource)), /hunter2/);
  });
});
