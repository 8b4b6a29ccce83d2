/** Encodes and decodes the Raft log entries for membership changes. */
import { FatalError } from '@quorate/base';
import { ConfChange, ConfChangeV2, type Entry, EntryType } from '@quorate/proto';
import type { ConfChangeCodec } from '@quorate/raft';

/** The codec that the Raft core uses for configuration change entries. */
export const confChangeCodec: ConfChangeCodec = { v1: ConfChange, v2: ConfChangeV2 };

/** Decodes a V1 or V2 configuration change entry into the V2 form. */
export function confChangeOf(entry: Entry): ConfChangeV2 {
  switch (entry.type) {
    case EntryType.ENTRY_CONF_CHANGE: {
      const { type, nodeId, context } = ConfChange.decode(entry.data);
      return ConfChangeV2.create({ changes: [{ type, nodeId }], context });
    }
    case EntryType.ENTRY_CONF_CHANGE_V2:
      return ConfChangeV2.decode(entry.data);
    default:
      throw new FatalError('entry is not a configuration change', { index: entry.index, type: entry.type });
  }
}
