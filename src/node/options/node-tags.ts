import { converted, map, text } from '../../config/kinds.ts';

/** Prefix of the tags that describe the host. */
export const hostTagPrefix = 'host.';

/** Maximum number of tags of a node. Every service of the node carries them, so a few short ones are best. */
const tagsMax = 32;

/** The option `tags`. */
export const tagsField = converted(
  map(text({ min: 0 }), {
    defaultValue: {},
    expected: "an object of strings, such as { zone: 'a' }",
    flag: '--tag <NAME=VALUE>',
    variable: 'SCALEBUS_TAGS',
    about: 'tag that other nodes see and can select by',
  }),
  (tags) => {
    const entries = Object.entries(tags);
    const invalidTag = entries.find(([name, value]) => !/^[\w.-]{1,64}$/.test(name) || value.length > 256);
    if (invalidTag === undefined && entries.length <= tagsMax) return tags;
    const found = invalidTag === undefined ? `${entries.length} tags` : JSON.stringify(invalidTag[0]);
    throw new Error(
      `give at most ${tagsMax} tags with names of 1 to 64 letters, digits, ".", "_" or "-" and values of at most 256 characters, not ${found}`,
    );
  },
);
