// Verify a double-spend proof with only Node.js. docs/spec/evidence.md defines the format and the rules.
//
//     node verify.mjs case.cbor venue.pem
//
// Exit codes: 0 for a valid proof, 1 for an invalid one, and 2 if the arguments or files are unusable.

import { createHash, createPublicKey, verify, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";

const PROOF_BYTES_MAX = 1_056_768;
const AMOUNT_MAX = 2 ** 31 - 1;
const SEQ_MAX = 2 ** 32 - 1;
const SIGNATURE_BYTES = 64;
const RECORD_BYTES = 42;
const GENESIS = 0;
const TAP = 16;
const MONEY_LANE = 1;
// 2.25.135659146443093880262595286185255167780, in DER.
const BINDING_OID = "6981cc8f8094a18a9aa0919edfdfa5bbb9b3ce24";

// Indexed by operation number (tap.md).
const OPERATIONS = [
  { name: "issue", role: "till", sign: 1 },
  { name: "top-up", role: "till", sign: 1 },
  { name: "sale", role: "reader", sign: -1 },
  { name: "void", role: "reader", sign: 1, aboutBytes: 16 },
  { name: "refund", role: "till", sign: 1 },
  { name: "payout", role: "till", sign: -1 },
  { name: "reissue", role: "till", sign: 1, aboutBytes: RECORD_BYTES },
  { name: "deposit return", role: "reader", sign: 1 },
];

class InvalidProof extends Error {}

function check(condition, reason) {
  if (!condition) throw new InvalidProof(reason);
}

const hex = (bytes) => bytes.toString("hex");
const sha256 = (bytes) => createHash("sha256").update(bytes).digest();
const isZero = (bytes) => bytes.every((byte) => byte === 0);
const isUint = (value, max) => Number.isInteger(value) && value >= 0 && value <= max;
const isBytes = (value, min, max = min) => Buffer.isBuffer(value) && value.length >= min && value.length <= max;
const isArray = (value, min, max = min) => Array.isArray(value) && value.length >= min && value.length <= max;
const areDistinct = (values) => new Set(values).size === values.length;

/** Decode an array in deterministic CBOR (entry.md). A proof has only unsigned integers, strings and arrays. */
function decodeArray(data, what, minLength, maxLength = minLength) {
  let offset = 0;

  function take(length) {
    check(length <= data.length - offset, `${what} is truncated`);
    offset += length;
    return data.subarray(offset - length, offset);
  }

  function readArgument(info) {
    if (info < 24) return info;
    check(info < 28, `${what} is not deterministic CBOR`);
    const width = 2 ** (info - 24);
    const value = BigInt(`0x${hex(take(width))}`);
    const smallest = width === 1 ? 24 : 256 ** (width / 2);
    check(value >= smallest, `${what} is not deterministic CBOR`);
    check(value <= 2 ** 53, `${what} has a number that is too large`);
    return Number(value);
  }

  function readItem(depth) {
    const [initial] = take(1);
    const majorType = initial >> 5;
    const argument = readArgument(initial & 31);
    if (majorType === 0) return argument;
    if (majorType === 2) return take(argument);
    if (majorType === 3) return take(argument).toString("utf8");
    check(majorType === 4, `${what} has an unexpected CBOR type`);
    check(depth < 8, `${what} is nested too deeply`);
    const items = [];
    while (items.length < argument) items.push(readItem(depth + 1));
    return items;
  }

  const value = readItem(0);
  check(offset === data.length, `${what} has trailing bytes`);
  check(isArray(value, minLength, maxLength), `${what} has the wrong number of fields`);
  return value;
}

/** Return the contents of consecutive DER elements. Call it only on bytes that the root has signed. */
function derContents(data) {
  const contents = [];
  for (let offset = 0; offset < data.length;) {
    const first = data[offset + 1];
    const lengthBytes = first < 128 ? 0 : first - 128;
    const start = offset + 2 + lengthBytes;
    offset = start + (lengthBytes ? data.readUIntBE(offset + 2, lengthBytes) : first);
    contents.push(data.subarray(start, offset));
  }
  return contents;
}

/** Find an extension's value, which X509Certificate does not expose (RFC 5280, section 4.1). */
function findExtension(der, oid) {
  const [certificate] = derContents(der);
  const [signedPart] = derContents(certificate);
  const [extensions] = derContents(derContents(signedPart).at(-1));
  const extension = derContents(extensions)
    .map(derContents)
    .find(([id]) => hex(id) === oid);
  return extension?.at(-1);
}

/** Return the device that a certificate of this venue describes (certificate.md). */
function verifyCertificate(der, root) {
  let certificate;
  try {
    certificate = new X509Certificate(der);
  } catch {
    throw new InvalidProof("a device certificate is malformed");
  }
  check(certificate.raw.equals(der), "a device certificate is malformed");
  check(certificate.verify(root.publicKey), "a device certificate was not issued by this venue");
  const binding = findExtension(der, BINDING_OID);
  check(binding, "a certificate has no log key");
  const [version, logKey, roles] = decodeArray(binding, "a key binding", 3);
  check(version === 1 && isBytes(logKey, 32) && isArray(roles, 0, 16), "a key binding has an unknown format");
  const key = { kty: "OKP", crv: "Ed25519", x: logKey.toString("base64url") };
  return {
    name: certificate.toLegacyObject().subject.CN,
    publicKey: createPublicKey({ key, format: "jwk" }),
    keyId: sha256(logKey).subarray(0, 4),
    roles,
  };
}

function parseEntry(data) {
  check(isBytes(data, 65, 33_024), "an entry is malformed");
  const payload = data.subarray(0, -SIGNATURE_BYTES);
  const [version, logId, seq, prev, time, kind, body] = decodeArray(payload, "an entry", 7);
  check(version === 1, "an entry has an unsupported version");
  check(isUint(seq, SEQ_MAX) && isBytes(logId, seq === 0 ? 0 : 16), "an entry has an invalid position");
  check(isBytes(prev, 32) && isUint(time, 2 ** 53) && isBytes(body, 0, 32_768), "an entry is malformed");
  return { id: sha256(data), logId, seq, prev, kind, body, payload, signature: data.subarray(-SIGNATURE_BYTES) };
}

function verifySignature(entry, device) {
  const message = Buffer.concat([Buffer.from("tapmesh/entry/1"), entry.payload]);
  check(verify(null, message, device.publicKey, entry.signature), "an entry's signature is invalid");
}

function isKnownHead(head) {
  return isArray(head, 3) && isBytes(head[0], 16) && isUint(head[1], SEQ_MAX) && isBytes(head[2], 32);
}

/** Verify the first entry of a money log, and return its author. */
function verifyGenesis(entry, root) {
  check(entry.seq === 0 && entry.kind === GENESIS && isZero(entry.prev), "a log does not begin with a genesis");
  const [certificate, nonce, lane, heads] = decodeArray(entry.body, "a genesis", 4);
  check(isBytes(certificate, 1, 4096) && isBytes(nonce, 16), "a genesis is malformed");
  check(isArray(heads, 0, 512) && heads.every(isKnownHead), "a genesis has malformed known heads");
  check(lane === MONEY_LANE, "a tap is valid only in a money log");
  const device = verifyCertificate(certificate, root);
  verifySignature(entry, device);
  return device;
}

/** Return a hash prefix as a record stores it: version 2 replaces the second half with zeros. */
function asStored(prefix, version) {
  return version === 2 ? Buffer.from(prefix).fill(0, prefix.length / 2) : prefix;
}

/** Parse a wristband record (card.md), ignoring the signature or MAC that follows it. */
function parseRecord(data) {
  check(isBytes(data, RECORD_BYTES, 128), "a record is malformed");
  const record = {
    version: data[0],
    wristband: hex(data.subarray(1, 9)),
    event: hex(data.subarray(9, 13)),
    seq: data.readUInt32BE(13),
    balance: data.readUInt32BE(17),
    offlineSpent: data.readUInt32BE(21),
    allowanceSeq: data.readUInt32BE(25),
    period: data[29],
    writer: data.subarray(30, 34),
    parent: data.subarray(34, 42),
    hash: sha256(data.subarray(0, RECORD_BYTES)).subarray(0, 16),
  };
  check(record.version === 1 || record.version === 2, "a record has an unsupported version");
  check(Math.max(record.balance, record.offlineSpent) <= AMOUNT_MAX, "a record's amount is out of range");
  check(record.version === 1 || fitsNtag21x(record), "a version 2 record is out of range");
  return record;
}

function fitsNtag21x({ seq, balance, offlineSpent, allowanceSeq, period, writer, parent }) {
  return (
    seq < 2 ** 16 &&
    Math.max(balance, offlineSpent) < 2 ** 24 &&
    isUint(seq - allowanceSeq, 255) &&
    period < 64 &&
    [writer, parent].every((prefix) => prefix.equals(asStored(prefix, 2)))
  );
}

function isChild(child, parent) {
  return (
    child.wristband === parent.wristband &&
    child.event === parent.event &&
    child.seq === parent.seq + 1 &&
    child.parent.equals(asStored(parent.hash.subarray(0, 8), child.version))
  );
}

/** Apply validity rules 1 to 5 of tap.md. */
function verifyTapBody(body, device) {
  const [tapId, number, amount, readBytes, writtenBytes, configuration, about] = decodeArray(body, "a tap", 6, 7);
  check(isBytes(tapId, 16) && isUint(amount, AMOUNT_MAX) && isBytes(configuration, 32), "a tap is malformed");
  check(isUint(number, OPERATIONS.length - 1), "a tap has an unknown operation");
  const { name: operation, role, sign, aboutBytes } = OPERATIONS[number];
  check(aboutBytes ? isBytes(about, aboutBytes) : about === undefined, "a tap's reference does not fit its operation");
  check(device.roles.includes(role), "a device's role does not allow what it signed");

  const written = parseRecord(writtenBytes);
  const blank = { ...written, seq: 0, balance: 0, hash: Buffer.alloc(16) };
  const read = isBytes(readBytes, 0) ? blank : parseRecord(readBytes);
  check(read.version === written.version, "a tap's records have different versions");
  check(written.writer.equals(asStored(device.keyId, written.version)), "a record was not written by the tap's signer");
  check(isChild(written, read), "a written record does not follow the one read");
  check(written.balance === read.balance + sign * amount, "a balance did not change by the tap's amount");

  const consumed = [read];
  if (operation === "reissue") {
    const old = parseRecord(about);
    check(old.event === written.event, "a reissue replaces a wristband of another event");
    check(
      old.wristband !== read.wristband || old.hash.equals(read.hash),
      "a reissue corrects a record that it did not read",
    );
    consumed.push(old);
  }
  return { tapId, operation, amount, consumed, written };
}

function verifyTap(pair, root) {
  check(isArray(pair, 2), "each tap must come with its genesis");
  const [genesis, entry] = pair.map(parseEntry);
  const device = verifyGenesis(genesis, root);
  check(entry.kind === TAP && entry.logId.equals(genesis.id.subarray(0, 16)), "an entry is not a tap of its log");
  verifySignature(entry, device);
  return { entryId: entry.id, device, ...verifyTapBody(entry.body, device) };
}

function hasConsumed(tap, { wristband, hash }) {
  return tap.consumed.some((record) => record.wristband === wristband && record.hash.equals(hash));
}

/** Return the wristband and the taps of a valid proof, or throw InvalidProof. */
function verifyProof(proof, root) {
  check(proof.length <= PROOF_BYTES_MAX, "the proof is too large");
  const [version, rootDer, pairs] = decodeArray(proof, "the proof", 3);
  check(version === 1, "the proof has an unsupported version");
  check(Buffer.isBuffer(rootDer) && rootDer.equals(root.raw), "the proof is from another venue");
  check(isArray(pairs, 2, 16), "a proof must have 2 to 16 taps");
  const taps = pairs.map((pair) => verifyTap(pair, root));
  const shared = taps[0].consumed.find((record) => taps.every((tap) => hasConsumed(tap, record)));
  check(shared, "the taps did not consume the same wristband record");
  check(areDistinct(taps.map((tap) => hex(tap.written.hash))), "two taps wrote the same record");
  check(areDistinct(taps.map((tap) => hex(tap.device.keyId) + hex(tap.tapId))), "two taps share device and tap id");
  const isAscending = taps.slice(1).every((tap, previous) => taps[previous].entryId.compare(tap.entryId) < 0);
  check(isAscending, "the taps are out of order");
  return { wristband: shared.wristband, taps };
}

function readRoot(path) {
  const pem = readFileSync(path);
  try {
    return new X509Certificate(pem);
  } catch {
    throw new Error(`${path} is not a certificate`);
  }
}

function main(paths) {
  if (paths.length !== 2) throw new Error("usage: node verify.mjs case.cbor venue.pem");
  const { wristband, taps } = verifyProof(readFileSync(paths[0]), readRoot(paths[1]));
  console.log(`VALID: ${taps.length} taps consumed the same record of wristband ${wristband}`);
  for (const tap of taps) console.log(`${tap.device.name}: ${tap.operation} of ${tap.amount} minor units`);
}

try {
  main(process.argv.slice(2));
} catch (error) {
  if (error instanceof InvalidProof) {
    console.log(`INVALID: ${error.message}`);
    process.exitCode = 1;
  } else {
    console.error(error.message);
    process.exitCode = 2;
  }
}
