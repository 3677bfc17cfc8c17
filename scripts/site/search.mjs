// The site's search, which config.mjs puts between VitePress' search box and MiniSearch. People type whole questions
// and paste error messages, so a result must not need every word of the query.
import MiniSearch from "minisearch";
import { stemmer } from "stemmer";

/** Words that say nothing about the subject. Every page is about etcd and Cairn. */
const STOP_WORDS = new Set(
  `a about after am an and any are as at be been best by cairn can correct could d did do does doing error etcd etcd2 etcd3 for
  from had has have help how i if in inside into is issue it its me my of on or our please only possible problem proper properly
  question re run running s should so some support t than that the their them there this to use used using ve via want was way we were what
  when which while why will with would you your`.split(/\s+/),
);

/** Spellings of one term, in the pages and in a query. Entities, step numbers, versions and IP addresses are dropped. */
const SPELLINGS = [
  [/&\w+;|^\d\. /g, " "],
  [/\bback(?:s|ed|ing)?[ -]up\b/g, "backup"],
  [/\broll(?:s|ed|ing)?[ -]back\b/g, "rollback"],
  [/\bset(?:s|ting)?[ -]up\b/g, "setup"],
  [/\bshut(?:s|ting)?[ -]down\b/g, "shutdown"],
  [/\btim(?:e|es|ed|ing)[ -]out\b/g, "timeout"],
  [/\bdata[ -]?cent(?:er|re)/g, "datacenter"],
  [/\bi\/o\b/g, "io"],
  [/\bv?\d+(?:\.[\dx]+)+\b/g, " "],
  [/\bdefrag\w*/g, "defrag"],
  [/\bleadership\b/g, "leader"],
  [/\bcerts?\b/g, "certificate"],
  [/\bauth\b/g, "authentication"],
  [/\bconfigs?\b/g, "configuration"],
  [/\bdb\b/g, "database"],
  [/\bdir\b/g, "directory"],
  [/\bk8s\b/g, "kubernetes"],
  [/\bpostgres\b/g, "postgresql"],
  [/\bnode\.?js\b/g, "nodejs"],
  [/\b(?:node|instance)s?\b/g, "member"],
  [/\brecovery\b/g, "recover"],
  [/\bslow(?:s|ed|ing)? ?down\b/g, "slow"],
  [/\b(?:kube-)?apiserver\b/g, "api server"],
  [/\b(?:can't|cannot|can not|unable to|won't|doesn't|didn't|isn't|couldn't)\b/g, "not"],
];

/** A word of a query also finds the other words of its line. */
const SYNONYMS = `member peer machine master
  add adding join scale grow expand extend
  remove delete drop clear purge wipe erase
  list show view see read get browse inspect query retrieve fetch dump print access return lookup viewer
  put set write store
  restore recover undelete
  repair fix
  backup snapshot export
  rollback downgrade revert
  upgrade update
  change update modify reconfigure
  migrate migration move transfer
  address ip hostname
  tls ssl https mtls x509 certificate
  renew rotate regenerate
  create generate setup bootstrap
  install deploy download
  authentication authorization rbac acl login
  corrupt damaged inconsistent broken diverge
  lost loss lose
  failed failure dead unhealthy down
  crash panic exit crashloopbackoff
  slow latency performance
  size space quota large big huge
  increase raise grow
  reduce shrink compact reclaim
  limit maximum max
  memory ram oom oomkilled
  health healthy status working
  check verify
  quorum majority
  docker container compose
  restart reboot
  stop shutdown
  directory folder prefix recursive
  requirement hardware recommended
  remote external outside
  dashboard ui gui web
  one 1 single
  two 2
  three 3`
  .split("\n")
  .map((line) => wordsOf(line).map(stemmer));

/** The weight of a page, where a guide has 1. Decisions explain and do not repair, so they come last. */
const PAGE_WEIGHTS = [
  [/\/decisions\//, 0.01],
  [/\/docs\/$|\/(?:[A-Z]+|guarantees|test-suite|from-etcd3)\.html|\/(?:design|interop|bench)\//, 0.35],
  [/\/(?:commands|runbook|differences|limits|timeouts|benchmarks|maturity|testing|eks|postgres)\.html/, 0.5],
  [/\/(?:audit|client|doctor|errors|kubernetes[\w-]*|lab)\.html/, 0.75],
];
/** The low `b` keeps long titles, which name several tasks, level with short ones. */
const SCORING = { boost: { title: 2.5, titles: 1.5, text: 1 }, bm25: { k: 1.2, b: 0.3, d: 0.5 } };
const PAIR_WEIGHT = 0.6;
const SYNONYM_WEIGHT = 0.7;
/** How much a word counts for a section if only another section of its page has it. */
const SAME_PAGE_WEIGHT = 0.5;

/** People write `maxRequestBytes` for `--max-request-bytes`. A name with one capital inside, such as PostgreSQL, stays whole. */
function splitCamelCase(text) {
  return text.replace(/\b[a-z]+(?:[A-Z][a-z]+){2,}\b/g, (word) => word.replace(/[A-Z]/g, " $&"));
}

function wordsOf(text) {
  const spelled = SPELLINGS.reduce(
    (all, [from, to]) => all.replace(from, to),
    splitCamelCase(text).toLowerCase(),
  );
  return (spelled.match(/[\p{L}\p{N}]+/gu) ?? []).filter((word) => !STOP_WORDS.has(word));
}

/** Neighbouring terms are also indexed as one, so that a phrase or a pasted error ranks above its scattered words. */
function pairsOf(terms) {
  return terms.slice(1).map((term, n) => `${terms[n]}_${term}`);
}

export const INDEX_OPTIONS = {
  tokenize(text) {
    const terms = wordsOf(text).map(stemmer);
    return [...terms, ...pairsOf(terms)];
  },
};

const pageOf = (id) => id.split("#", 1)[0];

/** Returns the sections that have a term or one of its synonyms, each with its best score. */
function findTerm(index, term, isBeingTyped) {
  const find = (one, options) => index.search(one, { ...SCORING, tokenize: () => [one], ...options });
  const rarity = (sections) => Math.log(index.documentCount / (sections.length + 1));
  const exact = find(term);
  const others = new Set(SYNONYMS.filter((line) => line.includes(term)).flat());
  const isUnknown = exact.length === 0 && others.size === 0;
  const found = isUnknown
    ? find(term, { prefix: isBeingTyped, fuzzy: /^[a-z]{5,}$/.test(term) && (term.length > 7 ? 2 : 1) })
    : [...exact];
  for (const sections of [...others].map((other) => find(other))) {
    // Rare words score higher, but a rare synonym must not outweigh the word that was typed.
    const weight = SYNONYM_WEIGHT * Math.min(1, rarity(exact) / rarity(sections));
    found.push(...sections.map((section) => ({ ...section, score: section.score * weight })));
  }
  return new Map(found.sort((a, b) => a.score - b.score).map((section) => [section.id, section]));
}

function search(index, query) {
  const words = wordsOf(query);
  const terms = words.map(stemmer);
  const hits = [...new Set(terms)].map((term) => findTerm(index, term, term === terms.at(-1)));
  const pairHits = pairsOf(terms).map((pair) => findTerm(index, pair, false));
  // The sections of a hit are in ascending order, so each page keeps its best score.
  const pageHits = hits.map((hit) => new Map([...hit].map(([id, { score }]) => [pageOf(id), score])));
  // The search box highlights the keys of `match`.
  const match = Object.fromEntries([...words, ...terms].map((word) => [word, []]));
  const ranked = [...new Map(hits.flatMap((hit) => [...hit])).values()].map((section) => {
    const page = pageOf(section.id);
    const own = hits.map((hit) => hit.get(section.id)?.score ?? 0);
    const sum = own.reduce(
      (all, score, n) => all + Math.max(score, SAME_PAGE_WEIGHT * (pageHits[n].get(page) ?? 0)),
      0,
    );
    const phrases = pairHits.reduce((all, hit) => all + PAIR_WEIGHT * (hit.get(section.id)?.score ?? 0), 0);
    const share = own.filter(Boolean).length / hits.length;
    const [, weight = 1] = PAGE_WEIGHTS.find(([pattern]) => pattern.test(page)) ?? [];
    return { ...section, match, score: (sum + phrases) * (1 + share) * weight };
  });
  // One result for each page, or the sections of a long page would fill the list.
  const pages = new Set();
  return ranked
    .sort((a, b) => b.score - a.score)
    .filter(({ id }) => !pages.has(pageOf(id)) && pages.add(pageOf(id)));
}

/** The part of MiniSearch that the search box uses. */
export default {
  loadJSON(json, { fields, storeFields }) {
    const index = MiniSearch.loadJSON(json, { fields, storeFields, ...INDEX_OPTIONS });
    return { search: (query) => search(index, query) };
  },
};
