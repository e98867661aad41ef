// Sphinx finds only whole pages, and only those that have every word of the query. A chapter is too long for that, so
// this ranks sections instead, with a simple BM25. search_sections.py provides SECTIONS.
{
  const RESULTS_MAX = 20;
  const HEADING_WEIGHT = 1.5;
  const TYPICAL_WORDS = 100;
  const PART_WEIGHTS = { guide: 1.25, administration: 1, tutorials: 1 };
  const OTHER_PART_WEIGHT = 0.6;

  const stems = new Map();
  function stem(word) {
    if (!stems.has(word)) stems.set(word, new Stemmer().stemWord(word));
    return stems.get(word);
  }

  // Each word counts as it is written, by its stem, and as a pair with the next. So "takings" prefers itself to "take",
  // and "lost wristband" prefers that phrase, although nearly every section has its second word.
  function listTerms(text) {
    const words = (text.toLowerCase().match(/\w+/g) ?? []).filter((word) => !stopwords.has(word));
    const pairs = words.slice(1).map((word, index) => `${stem(words[index])} ${stem(word)}`);
    return { wordCount: words.length, terms: [...words.map((word) => `"${word}"`), ...words.map(stem), ...pairs] };
  }

  function rankSections(query) {
    const sections = globalThis.SECTIONS.map((section) => ({
      ...section,
      inText: listTerms(section.text),
      inHeading: listTerms(section.heading),
      score: 0,
    }));
    for (const term of new Set(listTerms(query).terms)) {
      const counts = sections.map(({ inText }) => inText.terms.filter((one) => one === term).length);
      const rarity = Math.log(1 + sections.length / (1 + counts.filter(Boolean).length));
      sections.forEach((section, index) => {
        const { inText, inHeading } = section;
        section.score += (rarity * counts[index]) / (counts[index] + 1 + inText.wordCount / TYPICAL_WORDS);
        if (inHeading.terms.includes(term)) section.score += (rarity * HEADING_WEIGHT) / Math.sqrt(inHeading.wordCount);
      });
    }
    for (const section of sections) section.score *= PART_WEIGHTS[section.page.split("/")[1]] ?? OTHER_PART_WEIGHT;
    return sections.filter((section) => section.score).sort((one, other) => other.score - one.score);
  }

  // Sphinx displays the results in reverse order. Each is [page, title, anchor, description, score, file, kind].
  Search._performSearch = (query) =>
    rankSections(query)
      .slice(0, RESULTS_MAX)
      .map(({ page, title, anchor, excerpt, score }) => [page, title, anchor, excerpt, score, `${page}.md`, "text"])
      .reverse();
}
