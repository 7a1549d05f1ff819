//! ACLs of a peer. Each input is read as a source's listing, and as the requests that create and delete ACLs.

use std::collections::BTreeMap;

use broker_mirroring::metadata_sync::acls::plan::{Missing, Planner};
use bytes::Bytes;
use common::config::mirror::acls::MirrorAcls;
use common::metadata::MetadataRecord;
use common::security::acl::{
    Acl, Acls, Filter, Host, Operation, Origin, Pattern, Policy, Resource, ResourceType,
};
use controller::control::acl::{create, delete};
use protocol::message::{decode_response_body, encode_request_body};
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use protocol::{ApiKey, Request, Response, decode_request, encode_response};

use crate::fuzz::{Target, Trail, bound};
use kagami_tests::acls::listing;

const VERSION: i16 = 3;

pub struct PeerAcls;

fn samples() -> [Acl; 3] {
    let reader = Acl::allow("User:a", Operation::Read, Resource::Topic("orders"));
    let prefixed = Acl { pattern: Pattern::Prefixed, host: Host::new("10.0.0.0/8"), ..reader.clone() };
    [reader, prefixed, Acl::deny("User:*", Operation::All, Resource::Cluster)]
}

impl Target for PeerAcls {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let creation =
            CreateAclsRequest::default().with_creations(samples().iter().map(Acl::creation).collect());
        let filters = vec![Filter::default().deletion(), Filter::exactly(&samples()[1]).deletion()];
        let seeds = [
            encode_request_body(&creation.into(), VERSION),
            encode_request_body(&DeleteAclsRequest::default().with_filters(filters).into(), VERSION),
            encode_response(&listing(&samples()).into(), ApiKey::DescribeAcls, VERSION),
        ];
        seeds.into_iter().flatten().map(Vec::from).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(256 << 10, 1_024, input)
    }

    fn longest_input_bytes(&self) -> usize {
        400
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, mut acls, body) = (Trail::default(), Acls::default(), Bytes::copy_from_slice(input));
        samples().into_iter().for_each(|acl| acls.set(acl, Origin::operator()));
        if let Some(Request::CreateAcls(request)) =
            trail.result(decode_request(ApiKey::CreateAcls, VERSION, body.clone()))
        {
            trail.accept();
            for record in create(&acls, 10, &request.creations).into_iter().flat_map(|result| result.records)
            {
                let MetadataRecord::Acl { acl, origin } = record else {
                    panic!("{record:?} from CreateAcls")
                };
                acls.set(acl.clone(), origin);
                assert!(
                    Filter::exactly(&acl).candidates(&acls).any(|found| *found == acl),
                    "{acl} is not found"
                );
            }
            trail.size(acls.count());
        }
        if let Some(Request::DeleteAcls(request)) =
            trail.result(decode_request(ApiKey::DeleteAcls, VERSION, body.clone()))
        {
            trail.accept();
            trail.size(delete(&acls, &request.filters).map_or(0, |result| result.records.len()));
        }
        if let Some(Response::DescribeAcls(listing)) =
            trail.result(decode_response_body(ApiKey::DescribeAcls, VERSION, body))
        {
            let config = MirrorAcls::of(&BTreeMap::new()).expect("the defaults are valid");
            let planner = Planner {
                mirror: "m".to_owned(),
                config,
                policy: Policy::default(),
                siblings: Default::default(),
                taken_over: ["t".to_owned()].into(),
                stores_revocations: true,
            };
            if let Ok(plan) = planner.plan(&listing, &acls, &Default::default(), &mut Missing::default(), 0) {
                trail.accept();
                trail.size(plan.copy.len());
                let is_protected =
                    |acl: &Acl| matches!(acl.resource_type, ResourceType::Cluster | ResourceType::Mirror);
                assert!(plan.withdraw.is_empty() && !plan.copy.iter().any(is_protected), "{plan:?}");
            }
        }
        trail
    }
}
