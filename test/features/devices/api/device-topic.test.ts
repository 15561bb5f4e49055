import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  commandPattern,
  commandTopic,
  eventTopic,
  onlinePattern,
  onlineTopic,
} from '../../../../src/features/devices/api/device-topic.ts';
import { parsePattern, readCaptures, segmentToText } from '../../../../src/base/topic.ts';
import { anyCharacter } from '../../../any-character.ts';

const name = fc.string({ minLength: 1, maxLength: 64, unit: anyCharacter });

describe('device topics', () => {
  it('route each command to its device and to no other, whatever the names are', async () => {
    await fc.assert(
      fc.property(name, name, name, (product, id, command) => {
        const [pattern] = parsePattern(commandPattern);
        assert.ok(pattern !== undefined);
        const topic = commandTopic({ product, id }, command);
        assert.deepEqual(Object.values(readCaptures(pattern, topic)).map(segmentToText), [product, id, command]);
      }),
    );
  });

  it('contain the names from which they were made', async () => {
    await fc.assert(
      fc.property(name, name, (product, id) => {
        const [pattern] = parsePattern(onlinePattern);
        assert.ok(pattern !== undefined);
        const captures = readCaptures(pattern, onlineTopic({ product, id }));
        assert.deepEqual(
          [captures['product'], captures['device']].map((text) => segmentToText(text ?? '')),
          [product, id],
        );
      }),
    );
  });

  it('are the paths that the guides show', () => {
    const device = { product: 'boiler', id: 'b1' };
    assert.equal(eventTopic(device, 'hot'), '/device/boiler/b1/message/event/hot');
    assert.equal(commandTopic(device, 'fan'), '/device/boiler/b1/command/fan');
  });
});
