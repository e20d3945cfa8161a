//! DescribeClientQuotas, AlterClientQuotas (KIP-546). Uses `base`.
//!
//! An entity is of one or two types: `user`, `client-id`, `ip`; a name of null is the default one.

use crate::base::ErrorCode;

messages! {
    /// Requests the quotas of entities. Key 48.
    request DescribeClientQuotasRequest(DescribeClientQuotas) => DescribeClientQuotasResponse {
        components: Vec<QuotaFilterComponent>;
        /// Whether entities with further types are left out.
        strict: bool;
    }

    /// Which entities of one type are meant.
    part QuotaFilterComponent {
        entity_type: String;
        /// 0 by name, 1 the default one, 2 any that is named or the default one.
        match_type: i8;
        /// The name; null but for match type 0. The field is `Match` to Kafka.
        match_name: Option<String>;
    }

    /// The quotas; null with an error.
    response DescribeClientQuotasResponse(DescribeClientQuotas) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        entries: Option<Vec<QuotaEntry>>;
    }

    /// The quotas of one entity.
    part QuotaEntry {
        entity: Vec<QuotaEntity>;
        values: Vec<QuotaValue>;
    }

    /// A type of an entity and its name.
    part QuotaEntity {
        entity_type: String;
        /// Null for the default one.
        entity_name: Option<String>;
    }

    /// A quota.
    part QuotaValue {
        /// Such as `producer_byte_rate`.
        key: String;
        value: f64;
    }

    /// Sets and removes quotas. Key 49.
    request AlterClientQuotasRequest(AlterClientQuotas) => AlterClientQuotasResponse {
        entries: Vec<QuotaAlteration>;
        validate_only: bool;
    }

    /// The changes to one entity.
    part QuotaAlteration {
        entity: Vec<QuotaEntity>;
        ops: Vec<QuotaOp>;
    }

    /// A change of one quota.
    part QuotaOp {
        key: String;
        /// Means nothing where the quota is removed.
        value: f64;
        remove: bool;
    }

    /// What became of each entity.
    response AlterClientQuotasResponse(AlterClientQuotas) {
        throttle_time_ms: i32;
        entries: Vec<QuotaAlterationResult>;
    }

    /// What became of one entity.
    part QuotaAlterationResult {
        error_code: ErrorCode;
        error_message: Option<String>;
        entity: Vec<QuotaEntity>;
    }
}
