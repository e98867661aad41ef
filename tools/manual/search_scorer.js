// Sphinx finds the pages that have the query's words, but a chapter is long. This leads each result to the page's best
// section, ranks it by that section with a simple BM25, and adds an excerpt. search_sections.py provides SECTIONS.
{
  const HEADING_WEIGHT = 1.5;
  const TYPICAL_WORDS = 150;
  const EXCERPT_CHARS = 160;
  const PART_WEIGHTS = { guide: 1.25, administration: 1, tutorials: 1, library: 0.8 };
  const OTHER_PART_WEIGHT = 0.6;

  const stems = new Map();
  const stem = (word) => stems.get(word) ?? stems.set(word, new Stemmer().stemWord(word)).get(word);
  const splitWords = (text) => text.toLowerCase().match(/\w+/g) ?? [];
  const countTerm = (words, term) => words.filter((word) => stem(word) === term).length;

  function rankSections() {
    const query = splitWords(new URLSearchParams(location.search).get("q") ?? "");
    const terms = new Set(query.filter((word) => !stopwords.has(word)).map(stem));
    const sections = globalThis.SECTIONS.map((one) => ({ ...one, words: splitWords(one.text), score: 0 }));
    for (const term of terms) {
      const counts = sections.map((section) => countTerm(section.words, term));
      const rarity = Math.log(1 + sections.length / (1 + counts.filter(Boolean).length));
      sections.forEach((section, index) => {
        const inText = counts[index] / (counts[index] + 1 + section.words.length / TYPICAL_WORDS);
        const heading = splitWords(section.heading);
        const inHeading = countTerm(heading, term) ? HEADING_WEIGHT / Math.sqrt(heading.length) : 0;
        section.score += rarity * (inText + inHeading);
      });
    }
    return sections.sort((one, other) => other.score - one.score);
  }

  let ranked;
  globalThis.Scorer.score = (result) => {
    ranked ??= rankSections();
    const [page, , anchor] = result;
    const section = ranked.find((one) => one.page === page && (!anchor || anchor === one.anchor));
    result[1] = section.title;
    result[2] = section.anchor;
    result[3] = `${section.text.slice(0, EXCERPT_CHARS)}…`;
    return section.score * (PART_WEIGHTS[page.split("/")[1]] ?? OTHER_PART_WEIGHT);
  };
}
