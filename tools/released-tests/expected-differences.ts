/**
 * The tests of the previous release that fail because of a deliberate change, each with the only way in which it may fail. Any other
 * failure is a break, which must be fixed in the server.
 */
export const expectedDifferences: Readonly<Record<string, RegExp>> = {
  // A read that hasn't asked for a list of siblings gets them with status 409, because HTTP clients take status 300 for a success.
  'test/integration/http-keys.test.ts > values > siblings include a deletion, and a write with their context resolves them':
    /- +300,\n\+ +409,/,
  // A JWT matches only an identity that lists its subject. The test lists none, so enforcing permissions would lock its caller out.
  'test/integration/http-tls.test.ts > a JWT identifies only the request that carries it':
    /- +"status": 200,\n\+ +"status": 400,/,
  // No request waits for a storage format anymore. The test's last step imitates such a wait, and expects NOT_READY.
  'test/integration/errors.test.ts > errors for replicas that hang, fail or are down':
    /- +"reason": "NOT_READY",\n\+ +"reason": "NOT_ENOUGH_REPLICAS"/,
  // This test collects the reasons that the other tests of its file have produced, so it misses that one.
  'test/integration/errors.test.ts > the tests above produced every error reason':
    /^(?!.*\n[-+] +"(?!NOT_READY")).*\n- +"NOT_READY"/s,
};
