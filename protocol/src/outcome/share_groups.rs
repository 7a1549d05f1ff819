//! Refusals of calls about share groups.

use kafka_protocol::protocol::StrBytes;

use crate::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use crate::messages::share_group_describe_response::DescribedGroup;
use crate::messages::*;

pub(super) fn describe(
    request: &ShareGroupDescribeRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> ShareGroupDescribeResponse {
    let refused = DescribedGroup::default().with_error_code(code).with_error_message(why.clone());
    let groups = request.group_ids.iter().map(|group| refused.clone().with_group_id(group.clone()));
    ShareGroupDescribeResponse::default().with_groups(groups.collect())
}

pub(super) fn describe_offsets(
    request: &DescribeShareGroupOffsetsRequest,
    code: i16,
    why: &Option<StrBytes>,
) -> DescribeShareGroupOffsetsResponse {
    let groups = request.groups.iter().map(|group| DescribeShareGroupOffsetsResponseGroup {
        group_id: group.group_id.clone(),
        topics: Vec::new(),
        error_code: code,
        error_message: why.clone(),
    });
    DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups: groups.collect() }
}
