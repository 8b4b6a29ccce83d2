import {
  AlarmResponse,
  KeyValue,
  Member,
  MemberListResponse,
  RangeResponse,
  ResponseHeader,
  ResponseOp,
  StatusResponse,
  TxnResponse,
} from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { toText } from '../text/bytes.ts';
import { jsonResponse, messageJson, stringJson } from './json.ts';

const header = ResponseHeader.create({ clusterId: 2n ** 64n - 1n, memberId: 2n ** 53n + 1n, revision: 5, raftTerm: 2 });

describe('messageJson', () => {
  test('prints exact IDs and base64 bytes, and omits default values', () => {
    const kv = KeyValue.create({ key: Buffer.from([0xff]), modRevision: 4, lease: 7n });
    expect(messageJson(RangeResponse, RangeResponse.create({ header, kvs: [kv], count: 1 }))).toBe(
      '{"header":{"cluster_id":18446744073709551615,"member_id":9007199254740993,"revision":5,"raft_term":2},' +
        '"kvs":[{"key":"/w==","mod_revision":4,"lease":7}],"count":1}',
    );
  });

  test('prints lease IDs as signed integers', () => {
    expect(messageJson(KeyValue, KeyValue.create({ lease: 2n ** 64n - 1n }))).toBe('{"lease":-1}');
  });

  test('prints an empty message as an empty object, even when nested', () => {
    expect(messageJson(RangeResponse, RangeResponse.create())).toBe('{}');
    expect(messageJson(RangeResponse, RangeResponse.create({ header: ResponseHeader.create() }))).toBe('{"header":{}}');
  });

  test('nests a oneof in an object under its capitalized name', () => {
    const set = ResponseOp.create({ responseRange: RangeResponse.create() });
    const response = TxnResponse.create({ succeeded: true, responses: [set, ResponseOp.create()] });
    expect(messageJson(TxnResponse, response)).toBe(
      '{"succeeded":true,"responses":[{"Response":{"response_range":{}}},{"Response":null}]}',
    );
  });

  test('prints enums as numbers', () => {
    const response = AlarmResponse.create({ alarms: [{ memberID: 9n, alarm: 1 }] });
    expect(messageJson(AlarmResponse, response)).toBe('{"alarms":[{"memberID":9,"alarm":1}]}');
  });

  test('uses the field names from the .proto files', () => {
    const status = StatusResponse.create({
      dbSize: 1,
      raftIndex: 2,
      errors: ['x'],
      isLearner: true,
      storageVersion: '3.6.0',
    });
    expect(messageJson(StatusResponse, status)).toBe(
      '{"dbSize":1,"raftIndex":2,"errors":["x"],"isLearner":true,"storageVersion":"3.6.0"}',
    );
  });

  test('omits the fields that etcd does not have', () => {
    expect(messageJson(StatusResponse, StatusResponse.create({ dbSize: 2, dbSizeLive: 1 }))).toBe('{"dbSize":2}');
  });
});

describe('stringJson', () => {
  test('stringJson escapes HTML characters like Go', () => {
    expect(stringJson('<a href="x">&\u2028')).toBe('"\\u003ca href=\\"x\\"\\u003e\\u0026\\u2028"');
  });

  test('stringJson produces valid UTF-8 JSON for any text', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'grapheme' }), (text) => {
        expect(JSON.parse(toText(stringJson(text)))).toBe(text);
      }),
    );
  });
});

test('prints IDs first in a hex member list', () => {
  const member = Member.create({ id: 255n, name: 'a', peerURLs: ['p'], isLearner: true });
  const list = MemberListResponse.create({ header, members: [member] });
  expect(jsonResponse(MemberListResponse, list, { hex: true })).toBe(
    '{"header":{"cluster_id":"ffffffffffffffff","member_id":"20000000000001","revision":5,"raft_term":2},' +
      '"members":[{"ID":"ff","name":"a","peerURLs":["p"],"isLearner":true}]}\n',
  );
});
