//! A rate limit that allows bursts.

/// Each action takes a token. Tokens accrue at a steady rate, up to the size of a burst.
pub struct TokenBucket {
    tokens: u32,
    burst: u32,
    /// The time that it takes to earn a token.
    every_ms: u64,
    /// When the last token was added.
    earning_since_ms: u64,
}

impl TokenBucket {
    /// A full bucket.
    pub fn new(burst: u32, every_ms: u64, now_ms: u64) -> Self {
        Self { tokens: burst, burst, every_ms, earning_since_ms: now_ms }
    }

    /// Adds the tokens earned so far, and returns whether there is one to take.
    pub fn refill(&mut self, now_ms: u64) -> bool {
        let earned = now_ms.saturating_sub(self.earning_since_ms) / self.every_ms;
        let missing = u64::from(self.burst - self.tokens);

        if earned >= missing {
            self.tokens = self.burst;
            self.earning_since_ms = now_ms;
        } else {
            self.tokens += earned as u32;
            self.earning_since_ms += earned * self.every_ms;
        }
        self.tokens > 0
    }

    pub fn take(&mut self) {
        self.tokens = self.tokens.saturating_sub(1);
    }

    /// When the next token is added.
    pub fn next_at_ms(&self) -> u64 {
        self.earning_since_ms + self.every_ms
    }
}
