//! Names for services that a client created without one.

use rand::{RngExt, seq::IndexedRandom as _};

const FIRST: &str = "amber autumn bitter blue bold brisk bronze calm clear clever copper coral crisp curly dappled dusty \
    early earnest evening fair faint fluffy fragrant fresh frosty gentle gilded glossy golden green hardy hidden humble \
    ivory jolly keen late lively lone lucky mellow merry mild misty modest morning mossy nimble northern patient plain \
    polite proud quick quiet rapid rustic sandy scarlet shady silent silver sleepy slender smooth snowy soft solid \
    southern speckled spring steady still sturdy summer sunny sweet swift tall tender tidy velvet warm western wild \
    winter wise woolly yellow young";
const SECOND: &str = "acorn alder aspen aster barley basil beech birch bramble briar bumblebee cedar cherry chestnut \
    clover comb cornflower cowslip cricket crocus daisy dandelion drone elder elm fennel fern firefly foxglove garden \
    gorse hawthorn hazel heather hedge hive holly honey honeybee hornet ivy jasmine juniper larch lark laurel lavender \
    lilac lily linden maple marigold marjoram meadow mint mulberry myrtle nectar nettle oak orchard petal pine plum \
    poplar poppy primrose queen quince reed rosemary rowan rye sage skep sorrel sparrow spruce swarm thistle thyme \
    tulip vetch violet wasp wheat willow wren yarrow";

/// A name such as `quiet_clover`.
pub fn random(rng: &mut impl RngExt) -> String {
    let mut word = |words: &str| {
        let words: Vec<&str> = words.split_whitespace().collect();
        words.choose(rng).copied().unwrap_or_default().to_owned()
    };
    format!("{}_{}", word(FIRST), word(SECOND))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use rand::{SeedableRng as _, rngs::StdRng};

    use super::*;

    #[test]
    fn names_have_two_words_and_seldom_come_again() {
        for words in [FIRST, SECOND] {
            let all: Vec<&str> = words.split_whitespace().collect();
            assert_eq!(all.iter().collect::<HashSet<_>>().len(), all.len());
        }
        let mut rng = StdRng::seed_from_u64(1);
        let names: HashSet<String> = (0..100).map(|_| random(&mut rng)).collect();
        assert!(names.len() > 95, "{names:?}");
        let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase());
        assert!(names.iter().all(|name| {
            let (first, second) = name.split_once('_').unwrap();
            is_word(first) && is_word(second)
        }));
    }
}
