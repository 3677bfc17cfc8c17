// Loads the ASN.1 library when the first certificate is read. This file is CommonJS because only `require`
// loads on demand without waiting, and bundlers keep it that way.
module.exports = () => require("asn1js");
