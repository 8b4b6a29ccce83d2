/**
 * Records without data: seals, which end full segments, and idle marks, which prove that the
 * preceding group was durable.
 */
import { crc } from './crc.ts';
import {
  crcPayloadBytes,
  crcRecordBytes,
  RecordFlag,
  RecordType,
  recordBytes,
  recordHeaderBytes,
  writeRecordHeader,
} from './format.ts';

/** The position of a record in the log. `chain` is the chain value before the record. */
export interface RecordPosition {
  readonly lsn: number;
  readonly group: number;
  readonly chain: number;
}

/** Disks and file systems lose whole pages. */
const pageBytes = 4096;

/**
 * Encodes the record that ends a segment. It carries the next LSN and group number without
 * advancing them.
 */
export function encodeSeal(recordPosition: RecordPosition, seed: number): Buffer {
  const flags = RecordFlag.seal | RecordFlag.groupEnd;
  return encodeCrcRecord(recordPosition, { flags, payloadBytes: crcPayloadBytes }, seed).bytes;
}

/**
 * Encodes an empty group for file offset `position`. Its last record starts a new page, after a
 * filler record if necessary, so that it survives the loss of the page where the previous group
 * ends.
 */
export function encodeIdleMark(
  position: number,
  recordPosition: RecordPosition,
  seed: number,
): { readonly bytes: Buffer; readonly chain: number } {
  const last = { flags: RecordFlag.groupEnd, payloadBytes: crcPayloadBytes };
  if (position % pageBytes === 0) return encodeCrcRecord(recordPosition, last, seed);
  const nextPage = Math.ceil((position + crcRecordBytes) / pageBytes) * pageBytes;
  const fill = encodeCrcRecord(
    recordPosition,
    { flags: 0, payloadBytes: nextPage - position - recordHeaderBytes },
    seed,
  );
  const behind = { lsn: recordPosition.lsn + fill.bytes.length, group: recordPosition.group, chain: fill.chain };
  const mark = encodeCrcRecord(behind, last, seed);
  return { bytes: Buffer.concat([fill.bytes, mark.bytes]), chain: mark.chain };
}

function encodeCrcRecord(
  recordPosition: RecordPosition,
  record: { readonly flags: number; readonly payloadBytes: number },
  seed: number,
): { readonly bytes: Buffer; readonly chain: number } {
  const { lsn, group } = recordPosition;
  const { flags, payloadBytes } = record;
  const bytes = Buffer.alloc(recordBytes(payloadBytes));
  bytes.writeUInt32LE(recordPosition.chain, recordHeaderBytes);
  const chain = crc(bytes.subarray(recordHeaderBytes), recordPosition.chain);
  writeRecordHeader(bytes, 0, { length: payloadBytes, type: RecordType.crc, flags, lsn, group, chain }, seed);
  return { bytes, chain };
}
